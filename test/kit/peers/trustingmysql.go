// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// TrustingMariaDB is SecureMariaDB with the settings for an authority. The test needs a network namespace of its own.
//
// To spare a restart, the authority goes into the file that the server has as its ssl_ca.
func TrustingMariaDB(t testing.TB, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "mysql", show)
	cert, key, ca := s.dir.certificate(t)
	other := s.dir.otherAuthority(t)
	before := s.dir.read(t, filepath.Base(other.ca)) + "\n"
	s.dir.write(t, AuthorityFile, before)
	s.CA = ca

	mysqlFlavor{
		program: initializeMariaDB(t, s.dir), client: "mariadb", settings: parts.get(t, "my.cnf"),
		args:          []string{"--ssl-cert=" + cert, "--ssl-key=" + key},
		killPrivilege: "CONNECTION ADMIN", reloadTLS: "FLUSH SSL", other: other,
		strictPolicy: "INSTALL SONAME 'simple_password_check'",
		mildPolicy: "SET GLOBAL simple_password_check_digits = 0, simple_password_check_letters_same_case = 0, " +
			"simple_password_check_other_characters = 0, simple_password_check_minimal_length = 4",
		useAuthority: func() string {
			s.dir.write(t, AuthorityFile, before+parts.get(t, "authority"))
			return "FLUSH SSL"
		},
	}.start(t, s, parts)
	return s
}

// TrustingMySQL is TrustingMariaDB with MySQL, which has the certificates of its own making. Accounts may also use
// mysql_native_password.
func TrustingMySQL(t testing.TB, show Show) *Trusting {
	t.Helper()
	NeedMySQL(t)
	s, parts := newTrusting(t, "mysql", show)
	program := initializeMySQL(t, s.dir)
	s.CA = s.dir.write(t, "root.pem", s.dir.read(t, "data/ca.pem"))
	s.Nameless = true

	mysqlFlavor{
		program: program, client: filepath.Join(MySQLPrograms, "mysql"),
		args:          []string{"--mysqlx=OFF", "--sync-binlog=0", "--mysql-native-password=ON"},
		killPrivilege: "CONNECTION_ADMIN", reloadTLS: "ALTER INSTANCE RELOAD TLS",
		other:        otherAuthority{cert: s.dir.file("data/client-cert.pem"), key: s.dir.file("data/client-key.pem")},
		strictPolicy: "INSTALL COMPONENT 'file://component_validate_password'",
		mildPolicy:   "SET GLOBAL validate_password.policy = LOW, GLOBAL validate_password.length = 4",
		useAuthority: func() string { return parts.get(t, "reload-tls") },
	}.start(t, s, parts)
	return s
}

// mysqlFlavor has what differs between MySQL and MariaDB.
type mysqlFlavor struct {
	program, client, settings string
	args                      []string
	killPrivilege, reloadTLS  string
	other                     otherAuthority
	// The printed steps meet the server's default password policy. Later, a mild one lets tests use short passwords.
	strictPolicy, mildPolicy string
	useAuthority             func() (sql string)
}

func (f mysqlFlavor) start(t testing.TB, s *Trusting, parts Parts) {
	t.Helper()
	port, remote := FreePort(t), addAddress(t)
	s.Database = Database{loopback(port), loopback(port), s.CA}
	s.AdminAddr, s.RemoteAddr = s.Addr, fmt.Sprintf("%s:%d", remote, port)

	users := accountsSQL(f.killPrivilege) +
		fmt.Sprintf("CREATE USER app IDENTIFIED BY '%s' REQUIRE X509;\n", Alice.Password) +
		fmt.Sprintf("CREATE USER %s IDENTIFIED BY '%s' PASSWORD EXPIRE;\n", Namesake.User, Namesake.Password) +
		fmt.Sprintf("CREATE USER %s@'%s' IDENTIFIED BY '%s';\n", Namesake.User, remote, Namesake.Password)

	// The server counts errors only for hosts whose name it has found. So it gets an /etc/hosts of its own.
	hosts := s.dir.write(t, "hosts", "127.0.0.1 localhost\n"+remote+" gateway.curfew.test\n")
	p := Start(t, exec.Command(Find(t, "unshare"), slices.Concat(
		[]string{"--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts, f.program,
			"--defaults-file=" + s.dir.write(t, "my.cnf", f.settings), "--user=mysql",
			"--bind-address=127.0.0.1," + remote, "--innodb-lock-wait-timeout=600"},
		mysqldArgs(t, s.dir, port, users), f.args)...))
	socket := s.dir.file("s")
	awaitStart := func() {
		p.WaitDial(t, s.Addr)
		p.WaitDial(t, socket) // the server opens it after its ports
	}
	awaitStart()
	s.Crash = func() {
		_ = p.Process.Kill() // it may have exited
		<-p.Exited()

		s.dir.write(t, "users.sql", "")
		p = Start(t, exec.Command(p.Path, p.Args[1:]...))
		awaitStart()
	}

	client := Find(t, f.client)
	root := []string{"--no-defaults", "--socket=" + socket, "--user=root"}
	run := func(t testing.TB, sql string) { s.dir.run(t, client, append(root, "--execute="+sql)...) }
	s.reload = func(t testing.TB) { run(t, f.reloadTLS) }
	run(t, f.strictPolicy)

	app := application{[]string{client, "--no-defaults", "-Nn", "--host=127.0.0.1", fmt.Sprint("--port=", port),
		"--user=app", "--ssl-cert=" + f.other.cert, "--ssl-key=" + f.other.key}, "SELECT connection_id();"}
	whileInUse(t, []application{app}, func() {
		s.dir.keepAuthorities(t, parts, "mysql", client+" "+strings.Join(root, " "))
		run(t, f.useAuthority())
		run(t, parts.get(t, "sql")+f.mildPolicy)
	})
}

var lastAddress atomic.Uint32

// addAddress gives the loopback interface another address until the test ends.
func addAddress(t testing.TB) string {
	t.Helper()
	kit.Check(t, kit.Isolated())
	ip, addr := Find(t, "ip", "/usr/sbin/ip"), fmt.Sprint("10.87.255.", 1+lastAddress.Add(1)%250)
	change := func(verb string) {
		if out, err := exec.Command(ip, "address", verb, addr+"/32", "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("ip address %s: %v: %s", verb, err, out)
		}
	}
	change("add")
	t.Cleanup(func() { change("delete") })
	return addr
}
