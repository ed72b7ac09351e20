// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package programs tests the administration API as other programs use it: with bearer tokens, with retries, and from
// the OpenAPI file. Each response in this suite is checked against that file.
package programs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The secrets of three programs and a webhook.
const (
	soar    = "soar-0123456789abcdef0123456789abcdef"
	wiki    = "wiki-0123456789abcdef0123456789abcdef" // may only view
	idle    = "idle-0123456789abcdef0123456789abcdef" // has no role
	webhook = "hook-0123456789abcdef0123456789abcdef"
)

// settings returns the top-level YAML of all agents. With the audience "api", the issuer's tokens are bearer tokens.
// With its usual audience, they sign in.
func settings(t testing.TB, issuer *harness.Issuer) string {
	file := func(secret string) string { return kit.TempFile(t, "token", secret+"\n") }
	return fmt.Sprintf(`
machines:
  - {name: soar, token_file: %s}
  - {name: wiki, token_file: %s}
  - {name: idle, token_file: %s}
  - {name: chat, issuer: %q, %s, audience: api, subjects: [chat], bearer: true}
  - {name: jobs, issuer: %[4]q, %[5]s, audience: gateway, subjects: ['*']}
webhooks: [{name: hook, token_file: %[6]s}]
admins:
  - {allow: 'identity.subject in ["machine/soar", "chat", "carol"]', roles: [view, kill, sessions, cluster]}
  - {allow: 'identity.subject == "machine/wiki" && session.method == "bearer"', roles: [view]}
grants:
  - {name: prod, max: 4h, give: 'identity.subject == "machine/soar"'}
  - {name: vault, max: 4h}
`, file(soar), file(wiki), file(idle), issuer.URL, issuer.Keys, file(webhook))
}

// site is a cluster with those settings.
type site struct {
	*harness.Cluster
	issuer *harness.Issuer
}

func newSite(t testing.TB, nodes int) site {
	issuer := harness.NewIssuer(t)
	return site{harness.StartCluster(t, harness.ClusterConfig{Nodes: nodes, Extra: settings(t, issuer)}), issuer}
}

// workloadToken returns a new bearer token of the program "chat".
func (s site) workloadToken(t testing.TB, more map[string]any) string {
	claims := map[string]any{"aud": "api"}
	maps.Copy(claims, more)
	return s.issuer.Token(t, "chat", claims)
}

// transport reaches all nodes from the host of one, and checks their certificates.
func (s site) transport(t testing.TB, from int) *http.Transport {
	_, user := s.Nodes[from].CreateSession(t, "nobody", time.Minute)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(kit.ReadFile(t, user.CA)))

	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	transport.DialContext = func(_ context.Context, _, to string) (net.Conn, error) {
		return s.Nodes[from].Host.Dial("", to, harness.Timeout)
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// at returns a caller of a node's administration API.
func (s site) at(t testing.TB, node int) caller {
	return caller{t: t, base: "https://" + s.Nodes[node].Gateway + "/admin", transport: s.transport(t, node)}
}

// caller sends requests, and checks the responses against the OpenAPI file.
type caller struct {
	t         testing.TB
	base      string
	transport http.RoundTripper
	header    http.Header
}

// with returns a caller that also sends a header.
func (c caller) with(name, value string) caller {
	header := http.Header{}
	maps.Copy(header, c.header)
	header.Set(name, value)
	c.header = header
	return c
}

func (c caller) as(token string) caller { return c.with("Authorization", "Bearer "+token) }

// withTLS returns a caller with other TLS settings, and connections of its own.
func (c caller) withTLS(change func(*tls.Config)) caller {
	transport := c.transport.(*http.Transport).Clone()
	change(transport.TLSClientConfig)
	c.t.Cleanup(transport.CloseIdleConnections)
	c.transport = transport
	return c
}

// open sends a request such as "GET /v1/locks". The end of the test closes the response.
func (c caller) open(request string, body io.Reader) *http.Response {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req := kit.Must(http.NewRequestWithContext(c.t.Context(), method, c.base+path, body))(c.t)
	req.Header.Set("Content-Type", "application/json")
	maps.Copy(req.Header, c.header)

	resp := kit.Must(c.transport.RoundTrip(req))(c.t)
	c.t.Cleanup(func() { resp.Body.Close() })
	resp.Request = req
	return resp
}

// send returns the status and the body of a response.
func (c caller) send(request, body string) (int, string) {
	c.t.Helper()
	resp := c.open(request, strings.NewReader(body))
	text := string(kit.Must(io.ReadAll(resp.Body))(c.t))
	checkResponse(c.t, resp, body, text)
	return resp.StatusCode, text
}

// want sends a request that must get a status, and returns the response's body.
func (c caller) want(status int, request, body string) string {
	c.t.Helper()
	got, text := c.send(request, body)
	if got != status {
		c.t.Fatalf("%s %s: status %d, want %d: %s", request, body, got, status, text)
	}
	return text
}

func (c caller) ok(request, body string) string {
	c.t.Helper()
	return c.want(http.StatusOK, request, body)
}

func (c caller) locks() []api.Lock { return decode[[]api.Lock](c.t, c.ok("GET /v1/locks", "")) }

func decode[T any](t testing.TB, text string) (value T) {
	t.Helper()
	kit.Check(t, json.Unmarshal([]byte(text), &value))
	return value
}
