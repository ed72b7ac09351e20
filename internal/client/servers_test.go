// SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// catalogWith makes a catalog in which a service has servers such as "staging@a,h prod@b". The server "-" stands for
// nodes without the service, and "?" for a server without an ID.
func catalogWith(name, servers string) *clusterView {
	v := catalogOf(servers)
	entries := v.Services
	v.Services = nil
	whole := api.CatalogService{Name: name, Servers: map[string][]string{}}
	_, whole.Connector = api.SplitService(name)
	for _, s := range entries {
		if s.Name != "-" {
			whole.Servers[s.Name] = s.Nodes
		}
	}

	if len(whole.Servers) == 1 {
		whole.Server = strings.Trim(entries[0].Name, "?")
		whole.Nodes = entries[0].Nodes
		whole.Servers = nil
	}
	v.Services = append(v.Services, whole)
	for _, n := range v.Nodes {
		if whole.Servers != nil && whole.Connector == "" && serversAt(whole, n.Name) != nil {
			v.Services = append(v.Services, catalogOf(name+"."+n.Name+"@"+n.Name).Services...)
		}
	}
	return v
}

// reached returns the hosts that a connection may try.
func reached(a *Agent, name string) string {
	v := a.Store.loadCluster()
	if a.mustChoose(v, name) != nil {
		return ""
	}

	var hosts []string
	for _, address := range a.toService(name)(v) {
		hosts = append(hosts, address.Host())
	}
	return strings.Join(hosts, " ")
}

// The user has signed in at h, and sees one catalog after the other.
func TestClientStaysWithItsServer(t *testing.T) {
	for _, tc := range []struct{ name, catalogs, want string }{
		{"replicas", "staging@a,h", "h a"},
		{"another server", "prod@b staging@h", "h"},
		{"replicas beside another server", "prod@b staging@a,h", "h a"},
		{"h gives the service up", "staging@h; prod@b -@h", ""},
		{"h gets it back", "staging@h; prod@b -@h; prod@b staging@h", "h"},
		{"h is removed", "prod@b staging@h; prod@b", ""},
		{"h leaves a replica", "prod@b staging@a,h; prod@b staging@a -@h", "a"},
		{"the upstream of h changes", "old@a,h; old@a new@h", "h"},
		{"the upstream of its replica changes", "old@a,h; new@a old@h", "h"},
		{"h has none, and others differ", "staging@a prod@b -@h", ""},
		{"another server appears", "staging@a -@h; staging@a prod@b -@h", "a"},
		{"another server appears at h", "staging@a -@h; staging@a prod@h", ""},
		{"the refusal lasts", "prod@a -@h; prod@a staging@h; prod@a staging@h", ""},
		{"h takes the name over", "prod@a -@h; staging@h", ""},
		{"h gives its own up again", "prod@a -@h; prod@a staging@h; prod@a -@h", "a"},
		{"h becomes a replica", "prod@a -@h; prod@a,h", "h a"},
		{"h joins a new group", "prod@a -@h; prod@a group@h; group@a,h", "h a"},
		{"another server takes the name", "staging@a -@h; prod@b -@h", ""},
		{"the upstream changes elsewhere", "old@a -@h; new@a -@h", "a"},
		{"the gateways are replaced", "staging@a -@h; staging@b -@h", "b"},
		{"the IDs disappear", "prod@b staging@a,h; ?@b,a,h", ""},
		{"an old stored catalog", "?@a,h", "h a"},
	} {
		for _, name := range []string{"db", "db.web1"} {
			h := addressOf("h")
			a := newAgent(h, Trust{}, OpenStore(t.TempDir(), h), nil, nil)
			for servers := range strings.SplitSeq(tc.catalogs, ";") {
				a.remember(catalogWith(name, servers))
			}
			if got := reached(a, name); got != tc.want {
				t.Errorf("%s: %s reaches %q, want %q", tc.name, name, got, tc.want)
			}
		}
	}
}

// A new node is in no catalog until its record arrives.
func TestNodeWithoutARecordIsNoReplica(t *testing.T) {
	for signedInAt, named := range map[string]string{"old": "new", "new": "old"} {
		at := addressOf(signedInAt)
		a := newAgent(at, Trust{}, OpenStore(t.TempDir(), at), nil, nil)
		a.member = addressOf(named)
		a.remember(catalogWith("db", "prod@new"))
		if got := reached(a, "db"); got != named {
			t.Errorf("db at %s reaches %q", named, got)
		}
	}
}

func TestLoadBalancerKeepsANameWithSeveralServers(t *testing.T) {
	v := catalogWith("db", "one@a two@b")
	for i := range v.Nodes {
		v.Nodes[i].Address = "lb:8443"
	}

	lb := addressOf("lb")
	a := newAgent(lb, Trust{}, OpenStore(t.TempDir(), lb), nil, nil)
	a.remember(v)
	if got := reached(a, "db"); got != "lb" {
		t.Errorf("db reaches %q", got)
	}
}

func TestServiceThatIsNoLongerLocalKeepsItsUsers(t *testing.T) {
	h := addressOf("h")
	a := newAgent(h, Trust{}, OpenStore(t.TempDir(), h), nil, nil)
	before := catalogWith("db", "prod@a,b -@h")
	before.Services = append(before.Services, catalogOf("db.h@h").Services...)
	a.remember(before)

	a.remember(catalogWith("db", "prod@a,b staging@h"))
	if got := reached(a, "db"); got != "h" {
		t.Errorf("db reaches %q", got)
	}
}
