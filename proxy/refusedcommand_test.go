// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// readerForAll grants everybody the account "reader".
type readerForAll struct{}

func (readerForAll) Grants(session.Session, string, netip.AddrPort) ([]session.Grant, string, error) {
	return []session.Grant{{Account: "reader"}}, "", nil
}

// serveRedis answers the proxy's login, and PING.
func serveRedis(c *net.TCPConn) {
	replies := map[string]string{"AUTH": "+OK\r\n", "SETNAME": "+OK\r\n", "PING": "+PONG\r\n"}
	for lines := bufio.NewScanner(c); lines.Scan(); {
		_, _ = io.WriteString(c, replies[lines.Text()]) // the client reads it, or the test fails
	}
}

// The proxy answers AUTH itself, so it holds that command and all later ones until the server has answered the earlier
// ones. If it then refuses one, the client must still read each reply in its place.
func TestRefusedCommandFollowsEarlierReplies(t *testing.T) {
	const unreadable = `"\x52ESET"` + "\n"

	for _, tc := range []struct{ name, commands, replies string }{
		{"alone", unreadable, ""},
		{"behind AUTH", "PING\r\nAUTH x\r\n" + unreadable, "+PONG\r\n+OK\r\n"},
	} {
		for relay, version := range tlsVersions {
			for _, protocols := range [][]string{nil, {alpnCurfew, alpnAccounts}} {
				t.Run(fmt.Sprintf("%s, %s, tunnel %t", tc.name, relay, protocols != nil), func(t *testing.T) {
					c := dialRedisAccount(t, version, protocols)
					exchange(t, c, "PING\r\n", "+PONG\r\n")
					exchange(t, c, tc.commands, tc.replies+"-ERR curfew: ")

					rest, err := io.ReadAll(c)
					if err != nil || !strings.HasSuffix(string(rest), "Use a client that speaks RESP.\r\n") {
						t.Errorf("the client reads %q, %v, want the reason and the end of the stream", rest, err)
					}
				})
			}
		}
	}
}

func dialRedisAccount(t *testing.T, version uint16, protocols []string) net.Conn {
	noLeaks(t)
	server := upstream(t, serveRedis)
	r := newRig(t, func(r *rig, c *Config) {
		c.Accounts = readerForAll{}
		c.Services = []Service{{Name: "db", Listen: []string{r.addr("db")}, Protocol: ProtocolRedis, TLS12: true,
			Upstream: Upstream{Address: server}, Accounts: []Account{{Name: "reader", Password: "secret"}}}}
	})

	config := r.tlsConfig(r.client)
	config.MaxVersion = version
	config.NextProtos = protocols
	c, err := tls.Dial("tcp", r.addrs["db"], config)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience)) // it is open
	return c
}
