// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"context"
	"crypto/fips140"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

// trySSH is proxy.Proxy.TryAccount for SSH. It opens no channel, so nothing runs on the server.
func (d *Doctor) trySSH(ctx context.Context, s *config.Service, account string,
	user *session.Session) (remedy string, err error) {
	proof, err := d.SSH.OwnProof(ctx, signer.Request{Service: s.Name, Accounts: []string{account}, User: signer.UserOf(user)})
	if err != nil {
		return "", err
	}
	conn, err := d.Relay.DialUpstream(ctx, s.Name)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	offered := []string{"none"} // unless the server asks for more
	client, _, _, err := ssh.NewClientConn(conn, s.Upstream, &ssh.ClientConfig{User: account, Auth: []ssh.AuthMethod{proof},
		Config:          sshAlgorithms(),
		HostKeyCallback: ssh.InsecureIgnoreHostKey(), // the proof is of no use to another server
		AuthCallback: func(c *ssh.ClientAuthContext) (ssh.AuthMethod, error) {
			offered = slices.Clone(c.AllowedMethods)
			return nil, nil
		}})
	if err != nil {
		from := conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
		if s.Connectors != nil {
			remedy = "check sshd's settings, and make sure gateway_addresses includes the connector's address as sshd sees it"
		} else if !slices.ContainsFunc(s.GatewayAddresses, func(p netip.Prefix) bool { return p.Contains(from) }) {
			remedy = fmt.Sprintf("add %v to gateway_addresses, unless sshd sees a different address", from)
		}
		return remedy, fmt.Errorf("%w: %w", errCertificateRefused, err)
	}
	defer client.Close()
	if others := slices.DeleteFunc(offered, func(method string) bool { return method == "publickey" }); len(others) > 0 {
		return "disable the other methods in sshd_config",
			fmt.Errorf("the login works, but the server also lets %s log in with %s", account, strings.Join(others, ", "))
	}
	return "", nil
}

// sshAlgorithms returns the library's defaults, unless GODEBUG=fips140=only forbids their X25519 and AES-GCM.
func sshAlgorithms() ssh.Config {
	if !fips140.Enforced() {
		return ssh.Config{}
	}
	return ssh.Config{
		KeyExchanges: []string{ssh.KeyExchangeECDHP256, ssh.KeyExchangeECDHP384, ssh.KeyExchangeECDHP521},
		Ciphers:      []string{ssh.CipherAES128CTR, ssh.CipherAES192CTR, ssh.CipherAES256CTR},
	}
}
