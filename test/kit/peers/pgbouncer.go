// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

const pgbouncerConfig = `[databases]
shop = host=%s port=%d

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
pool_mode = transaction
auth_type = scram-sha-256
auth_file = %s
client_tls_sslmode = prefer
client_tls_cert_file = %s
client_tls_key_file = %s
; JDBC sends this parameter.
ignore_startup_parameters = extra_float_digits
log_connections = 0
log_disconnections = 0
`

// PgBouncer starts a connection pooler in transaction mode, in front of a server from SecurePostgres.
func PgBouncer(t testing.TB, postgres Database) Database {
	t.Helper()
	dir := newServerDir(t, "postgres")
	var users strings.Builder
	for _, a := range []Account{Alice, Bob, Admin, Canceller} {
		users.WriteString(fmt.Sprintf("%q %q\n", a.User, a.Password))
	}
	server := netip.MustParseAddrPort(postgres.Addr)
	db, _ := startPgBouncer(t, dir, server.Addr().String(), server.Port(), users.String(), "")
	return db
}

// TrustingPgBouncer starts a pooler with the settings for an authority, and a server behind it.
func TrustingPgBouncer(t testing.TB, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "postgres", show, "--pgbouncer")
	serverDir := newServerDir(t, "postgres")
	server, reloadServer := startUsedPostgres(t, serverDir, "", "")
	port := netip.MustParseAddrPort(server.Addr).Port()

	other := s.dir.otherAuthority(t)
	applications := fmt.Sprintf("%q %q\n", Alice.User, Alice.Password)
	db, p := startPgBouncer(t, s.dir, serverDir.path, port,
		applications+fmt.Sprintf("%q %q\n", Namesake.User, Namesake.Password), "client_tls_ca_file = "+other.ca+"\n")
	s.Database = db
	s.AdminAddr = server.Addr
	s.Socket = serverDir.path
	s.reload = func(t testing.TB) { p.hangUp(t, "got SIGHUP") }

	whileInUse(t, postgresApplications(t, db.Addr, other, Alice.User+":"+Alice.Password), func() {
		runPSQL(t, serverDir, server.Addr, parts.get(t, "sql"))
		serverDir.write(t, "data/pg_ident.conf", parts.get(t, "pg_ident.conf"))
		serverDir.write(t, HBAFile, parts.get(t, "pg_hba.conf")+serverDir.read(t, HBAFile))
		reloadServer(t)

		s.dir.keepAuthorities(t, parts, "sed", "sed")
		rules := strings.ReplaceAll(parts.get(t, "auth_hba_file"), "DATABASES", "shop,postgres")
		s.dir.write(t, PoolerRules, rules+parts.get(t, "other-clients"))
		s.dir.write(t, "userlist.txt", applications+parts.get(t, "userlist.txt"))
		databases := strings.Replace(parts.get(t, "databases"), "/var/run/postgresql",
			fmt.Sprintf("%s port=%d", serverDir.path, port), 1)
		databases += fmt.Sprintf("postgres = host=%s port=%d\n", serverDir.path, port)
		s.Edit(t, PoolerFile, func(old string) string {
			return strings.Replace(old, "[pgbouncer]\n", databases+"[pgbouncer]\n", 1) + parts.get(t, "pgbouncer.ini")
		})
	})
	return s
}

// PoolerFile has the settings of TrustingPgBouncer. See Trusting.Edit.
const PoolerFile = "pgbouncer.ini"

// PoolerRules is the auth_hba_file of TrustingPgBouncer.
const PoolerRules = "pgbouncer_hba.conf"

// startPgBouncer starts a pooler for the server at host and port. The settings in more override pgbouncerConfig.
func startPgBouncer(t testing.TB, dir serverDir, host string, port uint16, users, more string) (Database, *Process) {
	t.Helper()
	cert, key, ca := dir.certificate(t)
	own := FreePort(t)
	config := fmt.Sprintf(pgbouncerConfig, host, port, own, dir.write(t, "userlist.txt", users), cert, key)
	p := Start(t, dir.command(Find(t, "pgbouncer", "/usr/sbin/pgbouncer"), dir.write(t, PoolerFile, config+more)))
	p.WaitDial(t, loopback(own))
	return Database{loopback(own), loopback(own), ca}, p
}
