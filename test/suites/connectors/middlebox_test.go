// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// remoteSite has a member and two connectors that reach it only through middleboxes: "balanced" through HAProxy, and
// "proxied" through Squid. The member's host and that of the connectors can lose power.
type remoteSite struct {
	*member
	gatewayLine, connectorLine *netfault.Line
	connectors                 map[string]*harness.Connector
	metrics                    string
}

func newRemoteSite(t *testing.T, idle time.Duration) *remoteSite {
	s := &remoteSite{gatewayLine: netfault.NewLine(t, 0), connectorLine: netfault.NewLine(t, 0)}
	gateway := s.gatewayLine.FarIP.String() + ":8443"
	s.metrics = s.gatewayLine.FarIP.String() + ":9464"

	balancer := harness.SiteAddress(t)
	peers.StartHAProxy(t, balancer, gateway, idle)
	proxy := peers.StartSquid(t, harness.SiteAddress(t), idle)

	up := harness.SiteAddress(t)
	l := kit.Must(net.Listen("tcp", up))(t)
	peers.Serve(t, l, peers.Echo)

	c := harness.Config{Services: service("echo", up), Gateway: gateway, URL: "https://" + balancer, Host: s.gatewayLine.Far,
		Extra: harness.OwnCluster(t) + harness.SlowHandshakes +
			"keep_alive: 1s\nmetrics_public: true\nmetrics: " + s.metrics + "\n"}
	s.member = &member{Agent: harness.Start(t, c), t: t, config: c}
	_, s.alice = s.CreateSession(t, "alice", time.Hour)

	far := s.connectorLine.Far
	s.connectors = map[string]*harness.Connector{
		"balanced": s.connect("balanced", harness.Connector{Allow: []string{up}, Host: far}),
		"proxied":  s.connect("proxied", harness.Connector{Allow: []string{up}, Host: far, Env: []string{proxy}}),
	}
	s.awaitUse()
	return s
}

// awaitUse waits until alice reaches both connectors.
func (s *remoteSite) awaitUse() {
	s.t.Helper()
	for name := range s.connectors {
		harness.Eventually(s.t, name, func() error { return s.try("echo." + name) })
	}
}

func fetch(url string) string {
	res, err := http.Get(url)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()

	body, _ := io.ReadAll(res.Body)
	return fmt.Sprint(res.StatusCode, " ", string(body))
}

func TestConnectorsReturnAfterAPowerCutThatAMiddleboxHides(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := newRemoteSite(t, time.Hour)

	resume := s.gatewayLine.PowerCut(t, func() {
		harness.Signal(t, s.ProxyPID(t), syscall.SIGKILL)
		s.Kill(t)
	})
	s.Run(t)
	resume()

	_, s.alice = s.CreateSession(t, "alice", time.Hour)
	s.awaitUse()
	for _, c := range s.connectors {
		harness.WaitText(t, "the node stopped responding", c.Process.Output)
	}
}

func TestAConnectorsPowerCutShowsThroughAMiddlebox(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := newRemoteSite(t, time.Hour)
	away := func() int {
		page := fetch("http://" + s.metrics + "/metrics")
		if !strings.HasPrefix(page, "200 ") {
			t.Fatalf("metrics: %s", page)
		}
		return strings.Count(page, "curfew_connector_away_seconds{")
	}
	if n := away(); n != 0 {
		t.Errorf("%d connectors are away too early", n)
	}

	resume := s.connectorLine.PowerCut(t, func() {
		for _, c := range s.connectors {
			stop(t, c)
		}
	})
	kit.Eventually(t, "a metric for both connectors", func() bool { return away() == 2 })

	resume()
	for _, c := range s.connectors {
		c.Start(t)
	}
	s.awaitUse()
	kit.Eventually(t, "the end of the metric", func() bool { return away() == 0 })
}

func TestAConnectorIsReadyOnlyWhileItIsConnected(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	address := fmt.Sprint("127.0.0.1:", peers.FreePort(t))
	awaitAnswer := func(want string) {
		t.Helper()
		kit.Eventually(t, want, func() bool { return fetch("http://"+address+"/readyz") == want+"\n" })
	}

	m.connect("a", harness.Connector{Allow: []string{up}, Args: []string{"--ready-listen", address}})
	awaitAnswer("200 connected")
	m.Stop(t)
	awaitAnswer("503 not connected")
	m.Run(t)
	awaitAnswer("200 connected")
}

// The burst is larger than the spares and the callbacks together.
func TestABurstOfUsersGetsThrough(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	m.connect("a", allowing(up))

	var users errgroup.Group
	for range 60 {
		users.Go(func() error { return m.try("echo.a") })
	}
	kit.Check(t, users.Wait())
}
