// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// get returns the body of alice's request to a host.
func (m *member) get(host, path string) string {
	transport := &http.Transport{TLSClientConfig: m.alice.TLS(m.t, host), DisableKeepAlives: true}
	req, _ := http.NewRequest(http.MethodGet, "https://"+m.Gateway+path, nil)
	req.Host = host
	resp := kit.Must(transport.RoundTrip(req))(m.t)
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// lists waits until alice's catalog has exactly these services.
func (m *member) lists(want string) {
	m.t.Helper()
	harness.Eventually(m.t, "the catalog "+want, func() error {
		var c api.Catalog
		err := json.Unmarshal([]byte(m.get(harness.SiteIP(m.t), api.PathCatalog)), &c)
		var names []string
		for _, s := range c.Services {
			names = append(names, s.Name+map[bool]string{true: "(away)"}[s.Away])
		}
		if got := strings.Join(names, " "); err != nil || got != want {
			return fmt.Errorf("it has %s: %v", got, err)
		}
		return nil
	})
}

func TestLabelsAndPolicyChooseTheHosts(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		input, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"result": %t}`, strings.Contains(string(input), `"connector":{"name":"c","labels":{"env":"dev"}}`))
	}))
	defer engine.Close()
	m := newSite(t, service("prod", up, "connectors: {env: prod}")+
		service("opa", up, "opa: {url: '"+engine.URL+"/v1/data/a', timeout: 10s}")+
		service("own", up, `allow: 'service.name == "own" && (connector.name == "c" || connector.labels.owner == "alice")'`))
	for name, labels := range map[string]string{"a": "env=prod,owner=alice", "b": "env=prod,owner=bob", "c": "env=dev"} {
		m.connect(name, allowing(up), "--label", labels)
	}
	m.lists("opa.a opa.b opa.c own.a own.c prod.a prod.b")
	for name, want := range map[string]bool{"prod.a": true, "own.a": true, "own.c": true, "opa.c": true,
		"prod.c": false, "own.b": false, "opa.a": false, "prod": false, "prod.d": false, "prod.a.b": false} {
		if err := m.try(name); probe.IsEnd(t, err) == want {
			t.Errorf("%s: %v", name, err)
		}
	}

	a, b := m.open("prod.a"), m.open("prod.b")
	m.WaitOutput(t, "prod.b", "connections", "--service", "prod")
	m.WaitOutput(t, "prod.b", "audit", "--service", "prod.b")
	m.WaitOutput(t, "no node or connector", "connections", "--service", "prod.d")
	m.WaitOutput(t, "no node", "audit", "--service", "prod", "--node", "d")
	if out := m.MustCurfew(t, "connections", "--service", "prod.a").Stdout; strings.Contains(out, "prod.b") {
		t.Error(out)
	}
	m.config.Services = service("prod", up, "connectors: {owner: alice}")
	m.Configure(t, m.config)
	m.Reload(t)
	probe.MustEnd(t, b)
	probe.MustWork(t, a)
}

func TestAConnectorReachesOnlyWhatItAllows(t *testing.T) {
	t.Parallel()
	dir := kit.Must(os.MkdirTemp("", "curfew-test-"))(t)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "app.sock")
	l := kit.Must(net.Listen("unix", path))(t)
	peers.Serve(t, l, peers.Echo)
	kit.Check(t, os.Chmod(dir, 0o755))
	kit.Check(t, os.Chmod(path, 0o666))
	m := newSite(t, service("socket", path)+service("other", peers.StartEcho(t))+service("brief", path, "idle_timeout: 1s"))
	m.connect("a", allowing(path))
	var burst errgroup.Group // of more connections than there are spares
	for range 20 {
		burst.Go(func() error { return m.try("socket.a") })
	}
	kit.Check(t, burst.Wait())
	if !m.refuses("other.a") {
		t.Error("the member has reached an address that the connector does not list")
	}
	m.WaitOutput(t, "the connector does not allow", "audit", "--service", "other")
	checks, err := m.Control.Checks(t.Context())
	if text := fmt.Sprint(checks); !strings.Contains(text, "socket.a true") || !strings.Contains(text, "other.a false") {
		t.Errorf("doctor: %s, %v", text, err)
	}
	_, err = m.dial(m.alice, "brief.a")
	kit.Check(t, err)
	m.WaitOutput(t, "service-idle", "audit", "--service", "brief.a")
}

func TestUsersReadThatAConnectorIsAway(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }))
	defer app.Close()
	up := app.Listener.Addr().String()
	m := newSite(t, service("cache", up, "protocol: redis")+service("wiki", up, "protocol: http",
		"host: 'wiki-{connector}.curfew.test'", `allow: 'request.path == "/" + connector.name'`))
	c := m.connect("a", allowing(up))
	const host = "wiki-a.curfew.test"
	if own, other := m.get(host, "/a"), m.get(host, "/b"); own != host || !strings.Contains(other, "policy") {
		t.Errorf("the application says %q and %q", own, other)
	}
	stop(t, c)
	m.lists("cache.a(away) wiki.a(away)")
	m.WaitOutput(t, "away, last seen", "connectors")
	conn := kit.Must(m.dial(m.alice, "cache.a"))(t)
	fmt.Fprint(conn, "PING\r\n")
	line, _ := bufio.NewReader(conn).ReadString('\n')
	if page := m.get(host, "/a"); !strings.Contains(line, "cache.a is unreachable") || !strings.Contains(page, "is unreachable") {
		t.Errorf("Redis's client reads %q, and a browser %q", line, page)
	}
	c.Token = ""
	c.Start(t)
	m.lists("cache.a wiki.a")
}

func TestConnectorsWithOneNameStandIn(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	m := newSite(t, service("echo", up))
	hung, useless, good := m.connect("a", allowing(up)), m.connect("a", allowing("127.0.0.1:1")), m.connect("a", allowing(up))
	for _, c := range []*harness.Connector{hung, useless, good} {
		harness.WaitText(t, "connected", c.Process.Output)
	}
	harness.Signal(t, hung.PID(), syscall.SIGSTOP)
	for range 20 {
		kit.Check(t, m.try("echo.a"))
	}
}

func TestAConnectorIsForgottenAndCanReturn(t *testing.T) {
	t.Parallel()
	up, offset := peers.StartEcho(t), filepath.Join(t.TempDir(), "offset")
	setClock := func(d time.Duration) { kit.Check(t, os.WriteFile(offset, []byte(d.String()), 0o600)) }
	setClock(-8 * 24 * time.Hour) // so the connector's certificate is due
	c := harness.Config{Services: service("echo", up), Extra: harness.OwnCluster(t),
		Wrapper: []string{"sh", "-c", `CURFEW_TEST_WALL_OFFSET=$(cat "$0") exec "$@"`, offset}}
	m := &member{Agent: harness.Start(t, c), t: t}
	connector := m.connect("a", allowing(up))
	stop(t, connector)
	m.WaitOutput(t, "away", "connectors")
	m.Stop(t)
	setClock(0)
	m.Run(t)
	if list, err := m.Control.Connectors(t.Context()); len(list) > 0 || err != nil {
		t.Errorf("after eight days: %v, %v", list, err)
	}
	failsWith(t, (&harness.Connector{Token: connector.Token, Allow: connector.Allow}).Start(t), "the token expired")
	connector.Start(t)
	m.WaitConnector(t, "a")
	harness.Eventually(t, "a new certificate", func() error {
		if left := time.Until(keyOf(t, connector).Leaf.NotAfter); left < 89*24*time.Hour {
			return fmt.Errorf("it ends in %v", left)
		}
		return nil
	})
}
