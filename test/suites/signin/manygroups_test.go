// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// manyGroups returns names of 45 bytes. A cluster has room for 1,200 of them, and not for 1,500.
func manyGroups(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("team-%040d", i))
	}
	return names
}

func TestSessionThatOutgrowsTheClusterEnds(t *testing.T) {
	t.Parallel()
	net := harness.NewNetwork(t, 2)
	options := sso.ProviderOptions(fmt.Sprintf("%s:%d", net.Addr(0), harness.GatewayPort))
	options.On = net.Hosts[0].Do
	options.Users["alice"] = oidc.Claims{"groups": append(manyGroups(1200), "dba")}
	options.OnlyUserInfo = true // no ID token has room for them
	s := &clusterSite{provider: oidc.Start(t, options)}
	s.Cluster = harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: net, Allow: `"dba" in identity.groups`,
		Extra: sso.ProviderYAML(t, s.provider.Issuer, ", revalidate: {every: 1s}", "")})

	s.alice = sso.SignedIn(t, s.Nodes[0].Agent, "alice")
	s.creds = s.alice.Credentials(t)
	streams := s.streams(t)

	kit.Check(t, s.provider.SetClaims("alice", oidc.Claims{"groups": manyGroups(1500)}))
	s.mustLoseAccess(t, streams)
	for _, n := range s.Nodes {
		if list := n.MustCurfew(t, "sessions", "list", "--all").Stdout; !strings.Contains(list, "too-many-groups") {
			t.Errorf("%s lists:\n%s", n.Name, list)
		}
	}

	s.alice.Visit = func(t testing.TB, link string) { // the usual visit kills the command after a refusal
		if _, err := s.alice.Browser.Walk(t.Context(), link, nil); err != nil {
			t.Error(err)
		}
	}
	if r := s.alice.Login(t); r.Code == 0 || !strings.Contains(r.Stderr, "groups exceed") {
		t.Errorf("a new sign-in: %+v", r)
	}
}

// A cluster of one keeps the limits of a single agent, until a second member comes.
func TestSecondMemberEndsASessionThatIsTooLarge(t *testing.T) {
	t.Parallel()
	const services = "  - {name: other, upstream: '127.0.0.1:1', allow: 'true'}\n"
	first := harness.Start(t, harness.Config{Services: services, Extra: harness.OwnCluster(t)})

	var groups []string
	for _, name := range manyGroups(31) {
		groups = append(groups, "--group", name+strings.Repeat("x", 2000))
	}
	large, _ := first.CreateSession(t, "large", time.Hour, groups...)
	fitting, _ := first.CreateSession(t, "fitting", time.Hour, groups[:2*29]...)

	token := strings.TrimSpace(first.MustCurfew(t, "cluster", "token").Stdout)
	second := harness.Start(t, harness.Config{Services: services, Extra: harness.OwnCluster(t),
		Args: []string{"--join", token}})

	kit.Eventually(t, "the end of the large session", func() bool {
		s, err := first.Control.Session(t.Context(), large.ID.String())
		return err == nil && s.Ended != nil && s.Ended.Reason == session.ReasonTooManyGroups
	})
	kit.Eventually(t, "the other session at the new member", func() bool {
		s, err := second.Control.Session(t.Context(), fitting.ID.String())
		return err == nil && s.Ended == nil
	})

	create := append([]string{"sessions", "create", "--subject", "large", "--out", t.TempDir()}, groups...)
	if r := first.Curfew(t, create...); r.Code == 0 || !strings.Contains(r.Stderr, "groups exceed") {
		t.Errorf("sessions create: %d, %s", r.Code, r.Stderr)
	}
}
