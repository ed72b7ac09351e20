// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"net/netip"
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
	cert, key, ca := dir.certificate(t)
	users := ""
	for _, a := range []Account{Alice, Bob, Admin} {
		users += fmt.Sprintf("%q %q\n", a.User, a.Password)
	}
	server, port := netip.MustParseAddrPort(postgres.Addr), FreePort(t)
	config := fmt.Sprintf(pgbouncerConfig, server.Addr(), server.Port(), port, dir.write(t, "users.txt", users), cert, key)
	p := Start(t, dir.command(Find(t, "pgbouncer", "/usr/sbin/pgbouncer"), dir.write(t, "pgbouncer.ini", config)))
	p.WaitDial(t, loopback(port))
	return Database{loopback(port), loopback(port), ca}
}
