// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"net"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Postgres starts an empty PostgreSQL server with the user "postgres" and no password. It returns the server's address.
func Postgres(t testing.TB) string {
	t.Helper()
	return PostgresAt(t, "127.0.0.1")
}

// PostgresAt is Postgres on an IPv4 address of a test network. The server trusts all hosts of that network.
func PostgresAt(t testing.TB, ip string) string {
	t.Helper()
	addr, _ := startPostgres(t, newServerDir(t, "postgres"), ip, "trust")
	return addr
}

// SecurePostgres starts PostgreSQL as a Database, with SCRAM.
func SecurePostgres(t testing.TB) Database {
	t.Helper()
	db, _ := startSecurePostgres(t, newServerDir(t, "postgres"))
	return db
}

// TrustingPostgres is SecurePostgres with the settings for an authority.
func TrustingPostgres(t testing.TB, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "postgres", show)
	other := s.dir.otherAuthority(t)
	db, reload := startUsedPostgres(t, s.dir, "ALTER SYSTEM SET ssl_ca_file = '../"+filepath.Base(other.ca)+"';",
		"hostssl all app all cert\n")
	s.Database = db
	s.AdminAddr = db.Addr
	s.Socket = s.dir.path
	s.reload = reload

	_, port, _ := net.SplitHostPort(db.Addr) // startPostgres has joined it
	whileInUse(t, postgresApplications(t, db.Addr, other, "app"), func() {
		s.dir.keepAuthorities(t, parts, "psql", "psql -h "+s.dir.path+" -p "+port)
		runPSQL(t, s.dir, db.Addr, parts.get(t, "alter-system")+parts.get(t, "sql"))
		s.dir.write(t, postgresConfig, s.dir.read(t, postgresConfig)+parts.get(t, "postgresql.conf"))
		s.Edit(t, HBAFile, func(old string) string { return parts.get(t, "pg_hba.conf") + old })
	})
	return s
}

const postgresConfig = "data/postgresql.conf"

// startUsedPostgres is SecurePostgres with more SQL and rules, the users "app" and Namesake, passwords at the Unix
// socket, and a password policy for what the superuser does.
func startUsedPostgres(t testing.TB, dir serverDir, sql, rules string) (_ Database, reload func(testing.TB)) {
	t.Helper()
	db, p := startSecurePostgres(t, dir)
	runPSQL(t, dir, db.Addr, fmt.Sprintf(`CREATE USER app; CREATE USER %s REPLICATION PASSWORD '%s';
ALTER USER postgres SET session_preload_libraries = passwordcheck;`, Namesake.User, Namesake.Password)+sql)

	dir.write(t, HBAFile, rules+"local all postgres peer\nlocal all,replication all scram-sha-256\n"+
		"host all,replication all samenet scram-sha-256\n")

	reload = func(t testing.TB) { p.hangUp(t, "received SIGHUP") }
	reload(t)
	return db, reload
}

// postgresApplications returns one with a password and without TLS, and one with a certificate and a login.
func postgresApplications(t testing.TB, addr string, other otherAuthority, login string) []application {
	psql := func(user, options string) application {
		url := "postgres://" + user + "@" + addr + "/shop?" + options
		return application{[]string{Find(t, "psql"), "-XAtw", url}, "SELECT 1;"} // psql exits without its connection
	}
	return []application{
		psql(Alice.User+":"+Alice.Password, "sslmode=disable"),
		psql(login, "sslmode=require&sslcert="+other.cert+"&sslkey="+other.key),
	}
}

// HBAFile has the rules of TrustingPostgres for logins. See Trusting.Edit.
const HBAFile = "data/pg_hba.conf"

func startSecurePostgres(t testing.TB, dir serverDir) (Database, *Process) {
	t.Helper()
	cert, key, ca := dir.certificate(t)
	addr, p := startPostgres(t, dir, "127.0.0.1", "scram-sha-256",
		"--ssl=on", "--ssl_cert_file="+cert, "--ssl_key_file="+key)
	var sql strings.Builder
	for _, a := range []Account{Alice, Bob, Admin, Canceller} {
		sql.WriteString(fmt.Sprintf("CREATE USER %s PASSWORD '%s';\n", a.User, a.Password))
	}
	sql.WriteString("GRANT pg_signal_backend, pg_read_all_stats TO " + Canceller.User + ";\n")
	sql.WriteString(fmt.Sprintf(`ALTER USER %s SUPERUSER; CREATE DATABASE shop OWNER %s;
\connect shop
CREATE SCHEMA scratch AUTHORIZATION %[2]s;`, Admin.User, Alice.User))
	runPSQL(t, dir, addr, sql.String())
	return Database{addr, addr, ca}, p
}

// runPSQL runs a script as the superuser.
func runPSQL(t testing.TB, dir serverDir, addr, sql string) {
	t.Helper()
	_, port, _ := net.SplitHostPort(addr) // startPostgres has joined it
	dir.run(t, Find(t, "psql"), "-X", "-v", "ON_ERROR_STOP=1", "-h", dir.path, "-p", port, "-f", dir.write(t, "users.sql", sql))
}

// startPostgres starts a server that authenticates TCP clients with a method of pg_hba.conf.
func startPostgres(t testing.TB, dir serverDir, ip, method string, args ...string) (string, *Process) {
	t.Helper()
	bin := filepath.Dir(Find(t, "/usr/lib/postgresql/*/bin/postgres"))
	dir.initialize(t, filepath.Join(bin, "initdb"), "--no-sync", "--locale=C.UTF-8", "-A", "trust", "-U", "postgres",
		"-D", dir.file("data"))
	dir.write(t, HBAFile, "local all all trust\nhost all,replication all samenet "+method+"\n")
	port := FreePort(t)
	addr := fmt.Sprintf("%s:%d", ip, port)
	server := dir.command(filepath.Join(bin, "postgres"), append([]string{"-D", dir.file("data"), "-F", "-k", dir.path,
		"-p", strconv.Itoa(port), "-c", "listen_addresses=" + ip, "-c", "max_connections=300"}, args...)...)
	p := Start(t, server)
	p.WaitDial(t, addr)
	// The server listens before it can answer.
	ask := []string{"-q", "-h", ip, "-p", strconv.Itoa(port)}
	for deadline := time.Now().Add(timeout); dir.command(filepath.Join(bin, "pg_isready"), ask...).Run() != nil; {
		if time.Now().After(deadline) {
			t.Fatalf("PostgreSQL does not answer:\n%s", p.Output())
		}
		time.Sleep(20 * time.Millisecond)
	}
	// After SIGKILL the server's children would run for a moment longer. SIGQUIT stops them, too.
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGQUIT) // it may have exited
		<-p.Exited()
	})
	return addr, p
}

func credential(t testing.TB, name string) *syscall.Credential {
	t.Helper()
	kit.Need(t, kit.OtherUsers)
	u, err := user.Lookup(name)
	if err != nil {
		kit.Unavailable(t, fmt.Errorf("%w: make setup installs its server if this system has a package", err))
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err1 != nil || err2 != nil {
		t.Fatal(fmt.Errorf("user %s has ids %s, %s", name, u.Uid, u.Gid))
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}
