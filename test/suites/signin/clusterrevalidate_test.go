// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// streams opens a connection through each node.
func (s *clusterSite) streams(t *testing.T) (list []*tls.Conn) {
	t.Helper()
	for _, n := range s.Nodes {
		conn, err := n.TryEcho(t, s.creds)
		if err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
		list = append(list, conn)
	}
	return list
}

// mustLoseAccess waits until all connections end. It checks that every node refuses the user.
func (s *clusterSite) mustLoseAccess(t *testing.T, streams []*tls.Conn) {
	t.Helper()
	for _, conn := range streams {
		probe.MustEnd(t, conn)
	}
	s.mustBeRefused(t)
}

func (s *clusterSite) mustBeRefused(t *testing.T) {
	t.Helper()
	for _, n := range s.Nodes {
		if _, err := n.TryEcho(t, s.creds); !probe.IsEnd(t, err) {
			t.Errorf("%s accepts the user again", n.Name)
		}
	}
}

// Only the node of the sign-in has the user's tokens, and refreshes them at the provider. All nodes apply the result.
func TestRevalidationInACluster(t *testing.T) {
	t.Parallel()
	s := newClusterSite(t, `"dba" in identity.groups`, ", revalidate: {every: 1s}", "")
	streams := s.streams(t)
	waitRefreshes(t, s.provider, 3)
	tokens, err := s.provider.Tokens()
	kit.Check(t, err)
	for i, conn := range streams {
		if err := probe.Echo(conn); err != nil {
			t.Errorf("%s: %v", s.Nodes[i].Name, err)
		}
	}
	for i, n := range s.Nodes {
		found := inMemory(t, n.ProxyPID(t), tokens)
		for _, token := range tokens {
			found += len(inFiles(t, n.Dir, token))
		}
		if (found > 0) != (i == 0) {
			t.Errorf("%s has %d copies of tokens", n.Name, found)
		}
	}

	kit.Check(t, s.provider.SetClaims("alice", oidc.Claims{"name": "Alice", "groups": []string{"sales"}}))

	s.mustLoseAccess(t, streams)
	if r := s.alice.Curfew(t, "status"); r.Code != 0 {
		t.Errorf("the session has ended: %+v", r)
	}

	// The node still has the tokens after a reboot, which empties the run directory.
	gateway := s.Nodes[0]
	harness.Signal(t, gateway.EnforcerPID(), syscall.SIGTERM) // the second signal of Stop could interrupt a refresh
	gateway.WaitExit(t)
	kit.Check(t, os.RemoveAll(gateway.RunDir()))
	gateway.Run(t)

	kit.Check(t, s.provider.SetClaims("alice", oidc.Claims{"name": "Alice", "groups": []string{"dba"}}))
	for _, n := range s.Nodes {
		harness.Eventually(t, n.Name+" to accept the user again", func() error { _, err := n.TryEcho(t, s.creds); return err })
	}
	streams = s.streams(t)
	kit.Check(t, s.provider.RevokeGrants("alice"))
	s.mustLoseAccess(t, streams)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the grant was revoked") {
		t.Errorf("status: %+v", r)
	}
}

// A transmitter tells the second node that a user's claims have changed. The first node asks the provider at once, not after an hour. All
// nodes end the connections that the new claims do not allow.
func TestClaimsEventInACluster(t *testing.T) {
	t.Parallel()
	key, port, token := jwt.NewKey(t, "k"), peers.FreePort(t), strings.Repeat("t0ken-", 8)
	s := newClusterSite(t, `"dba" in identity.groups`, ", revalidate: {every: 1h}",
		fmt.Sprintf("signals: [{name: idp, issuer: 'ISSUER', audience: curfew, jwks_uri: 'http://127.0.0.1:%d/', token_file: %s}]\n", port, sso.SecretFile(t, token)))
	second := s.Nodes[1]
	l := kit.Must(second.Host.Listen(fmt.Sprintf("127.0.0.1:%d", port)))(t)
	keys := &http.Server{Handler: jwt.Serve(key), ReadHeaderTimeout: harness.Timeout}
	go func() { _ = keys.Serve(l) }()
	t.Cleanup(func() { _ = keys.Close() })
	streams := s.streams(t)
	kit.Check(t, s.provider.SetClaims("alice", oidc.Claims{"name": "Alice", "groups": []string{"sales"}}))
	if _, err := second.TryEcho(t, s.creds); err != nil {
		t.Fatalf("a node refuses the user before the event: %v", err)
	}

	push(t, second.Agent, token, key.SignEvent(t, jwt.Event{Issuer: s.provider.Issuer, Subject: "alice", Type: "token-claims-change",
		Details: map[string]any{"claims": map[string]any{"groups": []string{"sales"}}}}))
	s.mustLoseAccess(t, streams)
	if r := s.alice.Curfew(t, "status"); r.Code != 0 {
		t.Errorf("the session has ended: %+v", r)
	}
}

// The sessions of one browser share a grant at the provider. When one of them ends, one that began at another node
// goes on. Only the last one revokes the grant.
func TestSharedGrantInACluster(t *testing.T) {
	t.Parallel()
	net := harness.NewNetwork(t, 2)
	options := sso.ProviderOptions(fmt.Sprintf("%s:%d", net.Addr(0), harness.GatewayPort))
	options.Clients[0]["redirect_uris"] = append(options.Clients[0]["redirect_uris"].([]string),
		fmt.Sprintf("https://%s:%d/callback/corp", net.Addr(1), harness.GatewayPort))
	options.Users["alice"] = oidc.Claims{"email": "alice@example.com", "email_verified": false}
	options.On, options.Port = net.Hosts[0].Do, peers.FreePort(t)
	provider := oidc.Start(t, options)
	relay(t, net, provider.Issuer)
	cluster := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: net,
		Extra: sso.ProviderYAML(t, provider.Issuer, ", revalidate: {every: 1s}", "")})
	first := sso.NewUser(t, cluster.Nodes[0].Agent, "alice")
	first.Host = net.Hosts[0]
	first.MustLogin(t)
	second := sso.NewUser(t, cluster.Nodes[1].Agent, "")
	second.Host = net.Hosts[0]
	second.Visit = func(t testing.TB, link string) { _, _ = first.Browser.Walk(t.Context(), link, nil) }
	second.MustLogin(t)
	sso.WaitForText(t, "2 sessions", func() harness.Result { return first.Agent.Curfew(t, "status") })
	if r := first.Agent.MustCurfew(t, "sessions", "-o", "json"); strings.Count(r.Stdout, "email_unverified") != 2 {
		t.Errorf("a node takes an address for verified: %s", r.Stdout)
	}
	if r := first.Curfew(t, "logout", "-o", "json"); !strings.Contains(r.Stdout, `"shared": true`) {
		t.Errorf("the first logout: %+v", r)
	}
	waitRevalidations(t, second.Agent, 2)
	if r := second.Curfew(t, "logout", "-o", "json"); !strings.Contains(r.Stdout, `"revoked": true`) {
		t.Errorf("the last logout: %+v", r)
	}
}

// relay lets the second host of a network reach a provider on the loopback of the first.
func relay(t *testing.T, hosts *network.Network, issuer string) {
	address := strings.TrimPrefix(issuer, "http://")
	l := kit.Must(hosts.Hosts[1].Listen(address))(t)
	peers.Serve(t, l, func(c net.Conn) {
		to, err := hosts.Hosts[0].Dial("", address, harness.Timeout)
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(to, c); to.Close() }()
		_, _ = io.Copy(c, to)
	})
}
