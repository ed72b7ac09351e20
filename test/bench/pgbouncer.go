// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
)

// startPgBouncer starts a peer that does the agent's job: it terminates TLS, and each client gets a new connection to
// the server. As a pool it would save the server most of its work, and it can do that behind the agent, too.
func startPgBouncer(ctx context.Context, s setup, t *target) error {
	server, err := findPostgres(s.runDir)
	if err != nil {
		return err
	}
	addr, err := freeAddr()
	if err != nil {
		return err
	}

	host, port, _ := net.SplitHostPort(s.upstream) // the benchmark made the address
	serverTLS := "disable"
	if host == remoteHost {
		serverTLS = "require"
	}

	users := filepath.Join(s.dir, "users.txt")
	config := fmt.Sprintf(`
[databases]
postgres = host=%s port=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = trust
auth_file = %s
server_lifetime = 0
server_reset_query =
server_tls_sslmode = %s
client_tls_sslmode = verify-ca
client_tls_protocols = tlsv1.3
client_tls_cert_file = server.crt
client_tls_key_file = server.key
client_tls_ca_file = ca.crt
`, host, port, portOf(addr), users, serverTLS)

	file := filepath.Join(s.dir, "pgbouncer.ini")
	err = errors.Join(os.WriteFile(file, []byte(config), 0o644), os.WriteFile(users, []byte(`"postgres" ""`+"\n"), 0o644))
	if err != nil {
		return err
	}
	return t.listen(ctx, s.dir, addr, server.asOwner(exec.Command("/usr/sbin/pgbouncer", file)))
}
