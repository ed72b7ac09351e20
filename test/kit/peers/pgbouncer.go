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
	users := ""
	for _, a := range []Account{Alice, Bob, Admin} {
		users += fmt.Sprintf("%q %q\n", a.User, a.Password)
	}
	server := netip.MustParseAddrPort(postgres.Addr)
	db, _ := startPgBouncer(t, dir, server.Addr().String(), server.Port(), users, "")
	return db
}

// TrustingPgBouncer starts a pooler with the settings for an authority, and a server behind it. The pooler logs in at
// the server's Unix socket, where it needs no password.
func TrustingPgBouncer(t testing.TB, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "postgres", show)
	serverDir := newServerDir(t, "postgres")
	server, _ := startSecurePostgres(t, serverDir)
	runPSQL(t, serverDir, server.Addr, parts.get(t, "sql"))
	// A second header would reset the section.
	settings := strings.Replace(parts.get(t, "pgbouncer.ini"), "[pgbouncer]\n", "", 1)
	db, p := startPgBouncer(t, s.dir, serverDir.path, netip.MustParseAddrPort(server.Addr).Port(),
		parts.get(t, "userlist.txt"), settings)
	s.Database, s.AdminAddr = db, server.Addr
	s.reload = func(t testing.TB) { p.hangUp(t, "got SIGHUP") }
	return s
}

// startPgBouncer starts a pooler for the server at host and port. The settings in more override pgbouncerConfig.
func startPgBouncer(t testing.TB, dir serverDir, host string, port uint16, users, more string) (Database, *Process) {
	t.Helper()
	cert, key, ca := dir.certificate(t)
	own := FreePort(t)
	config := fmt.Sprintf(pgbouncerConfig, host, port, own, dir.write(t, "userlist.txt", users), cert, key)
	p := Start(t, dir.command(Find(t, "pgbouncer", "/usr/sbin/pgbouncer"), dir.write(t, "pgbouncer.ini", config+more)))
	p.WaitDial(t, loopback(own))
	return Database{loopback(own), loopback(own), ca}, p
}
