// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"crypto/fips140"
	"net"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestSSHHandshakeUnderFIPSOnly(t *testing.T) {
	kit.UnderFIPSOnly(t, func() {
		hostKey, err := ssh.NewSignerFromKey(selfsigned.Certificate(t, "localhost").PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		server := &ssh.ServerConfig{NoClientAuth: true}
		server.AddHostKey(hostKey)

		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		peers.Serve(t, l, func(conn net.Conn) {
			fips140.WithoutEnforcement(func() {
				if session, _, _, err := ssh.NewServerConn(conn, server); err == nil {
					_ = session.Wait() // the client closes it
				}
			})
		})

		client, err := ssh.Dial("tcp", l.Addr().String(),
			&ssh.ClientConfig{Config: sshAlgorithms(), HostKeyCallback: ssh.FixedHostKey(hostKey.PublicKey())})
		if err != nil {
			t.Fatal(err)
		}
		client.Close()
	})
}
