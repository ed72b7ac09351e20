// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Each node has a network namespace with these addresses. So a client chooses its node by where it runs, as a load
// balancer would choose for it.
const (
	gateway     = "127.0.0.1:8443"
	echoServer  = "127.0.0.1:9001"
	webServer   = "127.0.0.1:9002"
	bearerToken = "0123456789abcdef0123456789abcdef"
)

// The service "open" admits every session, and "vault" those with a second factor. If the program has grants, one opens
// "prod", which is a path for browsers. All are available, because users work at a node that is cut off.
const services = `
  - {name: open, upstream: "` + echoServer + `", allow: 'true', partition: available}
  - {name: vault, upstream: "` + echoServer + `", allow: 'true', require: {acr: [mfa]}, partition: available}
  - {name: web-open, protocol: http, host: open.curfew.test, upstream: "` + webServer + `",
     allow: 'request.path != "/prod" || false', partition: available}
  - {name: prod, upstream: "` + echoServer + `", allow: 'false', partition: available}
  - {name: web-vault, protocol: http, host: vault.curfew.test, upstream: "` + webServer + `", allow: 'true',
     require: {acr: [mfa]}, partition: available}
`

const settings = `
providers: [{name: corp, issuer: '%[1]s', client_id: ` + fakeprovider.ClientID + `}]
machines: [{name: jobs, issuer: '` + machineIssuer + `', audience: gateway, subjects: ['*'], jwks_file: %[2]s/keys}]
webhooks: [{name: siem, token_file: %[2]s/token}]
scim:
  - {name: subjects, issuer: '%[1]s', token_file: %[2]s/token, external_id: subject}
  - {name: names, issuer: '%[1]s', token_file: %[2]s/token}
`

// site is a provider and its agents. A single agent is in no cluster.
type site struct {
	*harness.Cluster
	t        *testing.T
	provider *provider
	episodes int
}

func startSite(t *testing.T, nodes int) *site {
	s := &site{Cluster: &harness.Cluster{Net: harness.NewNetwork(t, nodes)}, t: t, provider: startProvider(t)}
	dir := t.TempDir()
	s.must(os.WriteFile(filepath.Join(dir, "keys"), s.provider.Keys(), 0o600))
	s.must(os.WriteFile(filepath.Join(dir, "token"), []byte(bearerToken), 0o600))
	for i, host := range s.Net.Hosts {
		harness.LengthenLoopback(t, host)
		s.startServers(host)
		c := harness.Config{Gateway: gateway, Host: host, Services: services,
			Extra: fmt.Sprintf(settings, s.provider.URL, dir)}
		if hasGrants() {
			c.Services = strings.ReplaceAll(services, "false", `"prod" in grants`)
			c.Extra += "grants: [{name: prod, max: 1h}]\n"
		}
		if nodes > 1 {
			c.Extra += fmt.Sprintf("cluster: {listen: '%s:7946'}", s.Net.Addr(i))
		}
		if i > 0 {
			c.Args = []string{"--join", s.Token(t)}
		}
		n := &harness.Node{Agent: harness.Start(t, c), Host: host}
		n.Args = nil
		s.Nodes = append(s.Nodes, n)

		if i == 0 && harness.RoundTrip() > 0 {
			n.CreateCrowd(t, 1500) // more than one message can carry to a new node
		}
	}
	s.waitJoined()
	s.must(s.play([]step{{action: "sign in"}}).err) // the agents learn that the provider reports auth_time
	return s
}

func (s *site) startServers(host *network.Host) {
	listen := func(address string) net.Listener {
		l, err := host.Listen(address)
		s.must(err)
		return l
	}
	peers.Serve(s.t, listen(echoServer), peers.Echo)
	for address, handler := range map[string]http.Handler{
		webServer: http.HandlerFunc(echoWebsocket), s.provider.Listener.Addr().String(): s.provider.Server.Config.Handler,
	} {
		server := &httptest.Server{Listener: listen(address), Config: &http.Server{Handler: handler}}
		server.Start()
		s.t.Cleanup(server.Close)
	}
}

func echoWebsocket(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		return
	}
	if ws, err := websocket.Accept(w, r, nil); err == nil {
		defer ws.CloseNow()
		peers.Echo(websocket.NetConn(r.Context(), ws, websocket.MessageBinary))
	}
}

func (s *site) waitJoined() {
	if len(s.Nodes) > 1 {
		s.WaitJoined(s.t, s.Nodes...)
	}
}

// must stops the test after an error that says nothing about orders.
func (s *site) must(err error) {
	s.t.Helper()
	kit.Check(s.t, err)
}
