// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A user can have several names for one server. They must not compete for its address.
func TestEachServerOffersItsAddressesOnce(t *testing.T) {
	known := func(name, address string, nodes ...string) api.CatalogService {
		return api.CatalogService{Name: name, KnownAs: &[]string{address}, Nodes: nodes}
	}
	divided := api.CatalogService{Name: "pool", Servers: map[string][]string{"1": {"a"}, "2": {"b"}}}
	v := &clusterView{Cluster: "c", Node: "a",
		Nodes: []api.CatalogNode{{Name: "a", Address: "a:1"}, {Name: "b", Address: "B:1"}, {Name: "c", Address: "c:1"}},
		Services: []api.CatalogService{known("db", "db:1", "b", "c"), known("db.a", "own:1", "a"),
			divided, known("pool.a", "p1:1", "a"), known("pool.b", "p2:1", "b")}}

	home := t.TempDir()
	agent := addressOf("a:1")
	store := OpenStore(home, agent)
	if err := os.MkdirAll(store.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string]any{clusterFile: v, agentFile: map[string]any{"address": agent}} {
		if err := store.writeJSON(file, content); err != nil {
			t.Fatal(err)
		}
	}

	c := KnownAddresses(home, agent, v.services(agent), &Up{Services: map[string]string{"db.a": "127.0.0.1:20001"}})
	const want = "[{db:1 db.b 0 []} {own:1 db.a 20001 []} {p1:1 pool.a 0 []} {p2:1 pool.b 0 []}]"
	if got := fmt.Sprint(c.Offers); got != want || !slices.Contains(c.Gateways, "b:1") {
		t.Errorf("got %s and the gateways %v\nwant %s", got, c.Gateways, want)
	}
}

func TestProxyIsAGatewayAtItsUsualPort(t *testing.T) {
	for want, proxy := range map[string]*url.URL{
		"proxy:80":   {Scheme: "http", Host: "proxy"},
		"proxy:443":  {Scheme: "https", Host: "proxy"},
		"proxy:3128": {Scheme: "http", Host: "proxy:3128"},
	} {
		if got := proxyGateway(proxy); got != want {
			t.Errorf("%s: got %s, want %s", proxy, got, want)
		}
	}
}
