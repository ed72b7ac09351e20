// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"crypto/tls"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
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
		m.Upgrade(t)
	}
	for _, conn := range conns {
		probe.MustWork(t, conn)
	}
	m.MustCurfew(t, "cluster", "remove", "small", "--wait", harness.Timeout.String())
	if !probe.IsCut(t, conns[1]) || probe.Echo(conns[0]) != nil {
		t.Error("a removal must end its connections in an old process, and no others")
	}
	m.Stop(t)
	m.Run(t)
	kit.Check(t, m.try("echo.a")) // the member waits for it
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
	first.Reload(t)
	harness.WaitText(t, "has no service that uses connectors", early.Process.Output)
	second.MustCurfew(t, "cluster", "remove", first.Name, "--wait", harness.Timeout.String())
	kit.Eventually(t, "the connector distrusts the removed member", func() bool {
		state, _ := os.ReadFile(filepath.Join(early.Dir, "connector.json"))
		return strings.Contains(string(state), "removed_members") && !strings.Contains(string(state), first.Name)
	})
	first.Stop(t)
	stop(t, early)
	harness.WaitText(t, "member="+second.Name, early.Start(t).Process.Output)
	(&harness.Connector{Token: token, Allow: []string{up}}).Start(t)
	second.WaitConnector(t, "a", "b")
	kit.Check(t, second.try("echo.a"))
}

func TestThroughAProxyAndABalancer(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	const balancer = "gateway.curfew.test:443"
	first := newMember(t, harness.Config{Services: service("echo", up), URL: "https://gateway.curfew.test"})
	members := []*member{first, first.add()}
	var turn atomic.Uint32
	proxy := harness.HTTPSProxy(t, balancer, func() string { return members[turn.Add(1)%2].Gateway })
	first.connect("a", harness.Connector{Allow: []string{up}, Env: []string{proxy}})
	for _, m := range members {
		m.WaitConnector(t, "a")
		for range 10 {
			conn := m.open("echo.a")
			_, _ = io.WriteString(conn, "last words")
			kit.Check(t, conn.CloseWrite())
			if got, err := io.ReadAll(conn); string(got) != "last words" || err != nil {
				t.Fatalf("after a half-close: %q, %v", got, err)
			}
		}
	}
	if turn.Load() < 20 {
		t.Errorf("only %d connections have used the proxy", turn.Load())
	}
}

// A service manager or a rollout must see that a connector is of no use.
func TestAConnectorThatCannotJoinExits(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	token := m.ConnectorToken(t, "a")
	m.Stop(t)
	failsWith(t, (&harness.Connector{Token: token, Allow: []string{up}}).Start(t), "check that this host can reach")
}
