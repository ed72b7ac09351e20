// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// clusterSite is a cluster with a provider on the first node's host. The user alice is signed in.
type clusterSite struct {
	*harness.Cluster
	alice    *sso.User
	creds    harness.Credentials // alice's
	provider *oidc.Provider
}

// newClusterSite starts three nodes. more is YAML for their provider. extra is top-level YAML for the agents, in which ISSUER stands for the
// provider's issuer URL.
func newClusterSite(t *testing.T, allow, more, extra string) *clusterSite {
	t.Helper()
	net := harness.NewNetwork(t, 3)
	options := sso.ProviderOptions(fmt.Sprintf("%s:%d", net.Addr(0), harness.GatewayPort))
	options.On = net.Hosts[0].Do
	provider := oidc.Start(t, options)
	s := &clusterSite{provider: provider, Cluster: harness.StartCluster(t, harness.ClusterConfig{
		Nodes: 3, Net: net, Allow: allow, Extra: sso.ProviderYAML(t, provider.Issuer, more, extra)})}
	s.alice = sso.SignedIn(t, s.Nodes[0].Agent, "alice")
	s.creds = s.alice.Credentials(t)
	return s
}

// A user signs in at one node and opens connections through three. When the user signs out at the provider, all of them end. Every node
// then refuses the user.
func TestLogoutInACluster(t *testing.T) {
	t.Parallel()
	c := newClusterSite(t, "true", "", "")
	streams := c.streams(t)

	began := time.Now()
	kit.Check(t, c.alice.Browser.SignOut(t.Context(), c.provider))
	for _, conn := range streams {
		probe.MustEnd(t, conn)
	}
	t.Logf("all streams have ended %v after the browser asked to be signed out", time.Since(began).Round(time.Millisecond))

	c.mustBeRefused(t)
}

// The command and the browser can reach different nodes of a cluster. The sign-in works nevertheless.
func TestSignInThroughAnotherNode(t *testing.T) {
	t.Parallel()
	net := harness.NewNetwork(t, 2)
	second := fmt.Sprintf("%s:%d", net.Addr(1), harness.GatewayPort)
	options := sso.ProviderOptions(second)
	options.On = net.Hosts[0].Do
	c := harness.StartCluster(t, harness.ClusterConfig{
		Nodes: 2, Net: net, URL: "https://" + second, Extra: sso.ProviderYAML(t, oidc.Start(t, options).Issuer, "", "")})
	first := c.Nodes[0]
	alice := sso.SignedIn(t, first.Agent, "alice")
	if alice.Browser.Visited(second) == 0 || alice.Browser.Visited(first.Gateway) != 0 {
		t.Errorf("the browser visited the second node %d times, the first %d times", alice.Browser.Visited(second), alice.Browser.Visited(first.Gateway))
	}
}
