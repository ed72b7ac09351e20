// SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestAddressesOfAService(t *testing.T) {
	node := func(name, address string) api.CatalogNode {
		return api.CatalogNode{Name: name, Address: address + ":8443", Direct: name + ":8443", Ready: name != "off"}
	}
	service := func(name string, nodes ...string) api.CatalogService {
		return api.CatalogService{Name: name, Nodes: nodes}
	}
	v := &clusterView{Answered: map[string]string{"alias:8443": "a"},
		Nodes: []api.CatalogNode{node("gw1", "lb"), node("gw2", "lb"), node("a", "a"), node("b", "a"), node("off", "off")},
		Services: []api.CatalogService{service("db", "gw1", "gw2"), service("ssh.a", "a"), service("ssh.b", "b"),
			service("pool", "b", "off")}}
	v.Services = append(v.Services, service("shell", "b"))
	v.Services[4].Protocol = "ssh"
	for _, c := range []struct{ signedInAt, service, want string }{
		{"lb", "db", "lb"},
		{"a", "db", "lb"},
		{"lb", "db.gw2", "gw2 lb"},
		{"lb", "ssh.b", "b"}, // its url is that of a
		{"a", "ssh", "a"},
		{"lb", "ssh", "lb"},
		{"alias", "ssh.b", "b"},
		{"off", "pool", "b off"},
		{"a", "shell", "b"},
		{"removed", "shell", "removed"},
	} {
		var got []string
		for _, a := range (&Agent{Address: addressOf(c.signedInAt)}).toService(c.service)(v) {
			got = append(got, a.Host())
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestPlainNameIsLeftToALoadBalancer(t *testing.T) {
	v := &clusterView{
		Nodes:    []api.CatalogNode{{Name: "a", Address: "lb:8443"}, {Name: "b", Address: "lb:8443"}},
		Services: []api.CatalogService{{Name: "ssh.a", Nodes: []string{"a"}}}}
	if s, found := v.find("ssh", addressOf("lb")); !found || s.Name != "ssh" || len(s.Nodes) > 0 {
		t.Errorf("got %+v, %v", s, found)
	}
}

func TestOwnShellsDoNotLeadAroundALoadBalancer(t *testing.T) {
	v := new(clusterView)
	for _, n := range []string{"a", "b"} {
		v.Nodes = append(v.Nodes, api.CatalogNode{Name: n, Address: "lb:8443", Direct: n + ":8443"})
		v.Services = append(v.Services, api.CatalogService{Name: "ssh." + n, Nodes: []string{n}})
	}
	if got := v.addresses(v.Nodes); len(got) != 1 || got[0].Host() != "lb" {
		t.Errorf("got %v", got)
	}
}
