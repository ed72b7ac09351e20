// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestAnUpgradeCutsNothingAndARestartLosesNoConnector(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up, `allow: 'connector.labels.env == "prod"'`))
	m.connect("a", allowing(up), "--label", "env=prod")
	// Without AES instructions, TLS uses ChaCha20, which takes another path in the proxy.
	m.connect("small", harness.Connector{Allow: []string{up}, Env: []string{"GODEBUG=cpu.aes=off"}}, "--label", "env=prod")
	var conns []*tls.Conn
	for range 2 {
		conns = append(conns, m.open("echo.a"), m.open("echo.small"))
		m.order("upgrade")
	}
	for _, conn := range conns {
		must(t, echo(conn))
	}
	m.MustCurfew(t, "cluster", "remove", "small")
	if echo(conns[1]) == nil || echo(conns[0]) != nil {
		t.Error("a removal must end its connections in an old process, and no others")
	}
	m.Stop(t)
	m.Run(t)
	must(t, m.try("echo.a")) // the member waits for it
}

func TestConnectorsOutliveTheirFirstMember(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	first := newSite(t, service("echo", up))
	early := first.connect("a", allowing(up))
	second := first.add()
	second.WaitConnector(t, "a")
	first.MustCurfew(t, "cluster", "promote", second.Name)
	token := first.ConnectorToken(t, "b")
	first.config.Services = direct(up) // as a thief would, so that the list of members does not change at the removal
	first.Configure(t, first.config)
	first.order("reload")
	prints(t, early.Process, "has no service with connectors")
	second.MustCurfew(t, "cluster", "remove", first.Name)
	kit.Eventually(t, "the connector distrusts the removed member", func() bool {
		state, _ := os.ReadFile(filepath.Join(early.Dir, "connector.json"))
		return strings.Contains(string(state), "removed_members") && !strings.Contains(string(state), first.Name)
	})
	first.Stop(t)
	stop(t, early)
	prints(t, early.Start(t).Process, "member="+second.Name)
	(&harness.Connector{Token: token, Allow: []string{up}}).Start(t)
	second.WaitConnector(t, "a", "b")
	must(t, second.try("echo.a"))
}

// The proxy allows only the balancer, and ends a tunnel at the first FIN, as Squid does.
func TestThroughAProxyAndABalancer(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	const balancer = "gateway.curfew.test:443"
	first := newMember(t, harness.Config{Services: service("echo", up), URL: "https://gateway.curfew.test"})
	members := []*member{first, first.add()}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var turn atomic.Uint32
	peers.Serve(t, l, func(client net.Conn) {
		if r, err := http.ReadRequest(bufio.NewReader(client)); err != nil || r.RequestURI != balancer {
			return
		}
		server, err := net.Dial("tcp", members[turn.Add(1)%2].Gateway)
		if err != nil {
			return
		}
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(server, client)
			server.Close()
		}()
		_, _ = io.Copy(client, server)
	})
	first.connect("a", harness.Connector{Allow: []string{up}, Env: []string{"HTTPS_PROXY=http://" + l.Addr().String()}})
	for _, m := range members {
		m.WaitConnector(t, "a")
		for range 10 {
			conn := m.open("echo.a")
			_, _ = io.WriteString(conn, "last words")
			must(t, conn.CloseWrite())
			if got, err := io.ReadAll(conn); string(got) != "last words" || err != nil {
				t.Fatalf("after a half-close: %q, %v", got, err)
			}
		}
	}
	if turn.Load() < 20 {
		t.Errorf("only %d connections have used the proxy", turn.Load())
	}
}
