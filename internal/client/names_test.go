// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// catalogOf makes a catalog from entries such as "db@gw1,gw2", or "db=SERVER@gw1". Each node has its name as its address.
func catalogOf(entries string) *clusterView {
	v := &clusterView{Cluster: "c"}
	for entry := range strings.FieldsSeq(entries) {
		name, nodes, _ := strings.Cut(entry, "@")
		s := api.CatalogService{Name: name, Nodes: strings.Split(nodes, ",")}
		s.Name, s.Server, _ = strings.Cut(name, "=")
		v.Services = append(v.Services, s)
		for _, n := range s.Nodes {
			if v.nodesWhere(func(known api.CatalogNode) bool { return known.Name == n }) == nil {
				v.Nodes = append(v.Nodes, api.CatalogNode{Name: n, Address: n + ":8443", Direct: n + ":8443", Ready: true})
			}
		}
	}
	return v
}

// The user has signed in at h, and sees one catalog after the other.
func TestPlainNameKeepsItsServer(t *testing.T) {
	for _, c := range []struct{ name, first, then, reaches, lists string }{
		{"replicas appear", "db.h@h", "db@a,b db.h@h", "h", "db.a db.b db.h"},
		{"replicas were always there", "db@a,b db.h@h", "db@a,b db.h@h", "h", "db.a db.b db.h"},
		{"the host is removed", "db.a@a db.h@h", "db@a", "", "db.a"},
		{"the host gives its own up", "db.a@a db.h@h", "db@a x@h", "", "db.a x"},
		{"the host gets its own beside replicas", "db@a,b x@h", "db@a,b db.h@h", "a b", "db db.h"},
		{"the host gets its own beside one", "db=1@a x@h", "db.a@a db.h@h", "a", "db.a db.h"},
		{"the same with an earlier release", "db@a x@h", "db.a@a db.h@h", "", "db.a db.h"},
		{"a third node brings its own", "db=1@a x@h", "db.a@a db.b@b x@h", "a", "db.a db.b x"},
		{"the other node is removed", "db=1@a x@h", "db.b@b db.h@h", "", "db.b db.h"},
		{"replicas become different servers", "db=1@a,b x@h", "db.a@a db.b@b x@h", "", "db.a db.b x"},
		{"its own becomes a replica", "db.h@h", "db@a,h", "h a", "db"},
		{"a replica becomes its own", "db@a,h", "db.a@a db.h@h", "h", "db.a db.h"},
		{"gateways are replaced", "db@h", "db@a,b", "a b", "db"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := addressOf("h")
			a := newAgent(h, Trust{}, OpenStore(t.TempDir(), h), nil, nil)
			a.remember(catalogOf(c.first))
			a.remember(catalogOf(c.then))
			v := a.Store.loadCluster()
			var reaches, lists []string
			if _, found := v.find("db", h); found {
				for _, address := range a.toService("db")(v) {
					if v.lists(address) {
						reaches = append(reaches, address.Host())
					}
				}
			}
			for _, s := range v.services(h) {
				lists = append(lists, s.Name)
			}
			if strings.Join(reaches, " ") != c.reaches || strings.Join(lists, " ") != c.lists {
				t.Errorf("db reaches %v, and the list has %v", reaches, lists)
			}
		})
	}
}

func TestOpenTunnelDoesNotMoveToANewLocalService(t *testing.T) {
	h := addressOf("localhost")
	a := newAgent(h, Trust{}, OpenStore(t.TempDir(), h), nil, nil)
	a.remember(catalogOf("db@a x@localhost"))
	tunnel := newTunnel(a, api.Service{Name: "db"}, nil)
	a.remember(catalogOf("db.a@a db.localhost@localhost"))
	_, err := tunnel.Dial(t.Context())
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != api.CodeNotFound {
		t.Errorf("got %v", err)
	}
}

// Package test/rules/compat shows that earlier releases refuse such a name.
func TestTunnelToOneNodeHasAMarkedServerName(t *testing.T) {
	a := &Agent{Address: addressOf("h")}
	for service, want := range map[string]string{"db": "db", "db.h": "_db.h"} {
		if got := a.tlsConfig(t.Context(), new(clusterView), attempt{address: a.Address}, service).ServerName; got != want {
			t.Errorf("%s has the server name %s", service, got)
		}
	}
}

// curfew up runs for gw, and each of its ports has its name as its address. The user asks for db with --agent.
func TestLocalPortLeadsToTheServiceOfTheNamedAgent(t *testing.T) {
	for _, c := range []struct{ catalog, named, want string }{
		{"db@a,b db.gw@gw", "gw", "db.gw"},
		{"db@a,b db.gw@gw", "b", "db.b"},
		{"db@a,b db.gw@gw x@c", "c", "db.a"},
		{"db@a,b x@gw", "b", "db"},
		{"db@b,gw db.a@a", "a", "db.a"},
	} {
		gw := addressOf("gw")
		a := newAgent(gw, Trust{}, OpenStore(t.TempDir(), gw), nil, nil)
		a.member = addressOf(c.named)
		a.remember(catalogOf(c.catalog))
		up := &Up{Agent: gw, Services: map[string]string{"db": "db", "db.a": "db.a", "db.b": "db.b", "db.gw": "db.gw"}}
		if got := a.Access([]api.Service{{Name: "db"}}, up)[0].Local; got != c.want {
			t.Errorf("%+v: got the port of %q", c, got)
		}
	}
}

func TestPlainNameKeepsItsHostWhenABalancerComes(t *testing.T) {
	site := addressOf("site")
	a := newAgent(site, Trust{}, OpenStore(t.TempDir(), site), nil, nil)
	for _, text := range []string{"ssh@gw", "ssh.a@a ssh.gw@gw"} {
		v := catalogOf(text)
		for i := range v.Nodes {
			v.Nodes[i].Address = site.String()
			v.Nodes[i].Providers = []string{"sso"}
		}
		a.remember(v)
	}

	v := a.Store.loadCluster()
	if name, route := v.ownName("ssh", site), a.toService("ssh")(v); name != "ssh.gw" || route[0].Host() != "gw" {
		t.Errorf("ssh asks for %s at %v", name, route)
	}
}

func TestSSHGetsNoPlainNameThatABalancerChoosesFor(t *testing.T) {
	for catalogs, want := range map[string]string{
		"ssh.a@a ssh.gw@gw":         "ssh.a ssh.gw",
		"ssh@gw; ssh.a@a ssh.gw@gw": "ssh.a ssh ssh.gw",
	} {
		site := addressOf("site")
		a := newAgent(site, Trust{}, OpenStore(t.TempDir(), site), nil, nil)
		for text := range strings.SplitSeq(catalogs, ";") {
			v := catalogOf(text)
			for i := range v.Nodes {
				v.Nodes[i].Address = site.String()
				v.Nodes[i].Providers = []string{"sso"}
			}
			a.remember(v)
		}

		var names []string
		for _, s := range a.WithPlainNames(a.Access(a.Store.loadCluster().services(site), nil)) {
			names = append(names, s.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("after %s, the names are %s", catalogs, got)
		}
	}
}
