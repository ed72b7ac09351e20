// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

func offered(name, protocol, upstream, allow string, local bool) Service {
	return Service{Name: name, Protocol: protocol, Upstream: upstream, Allow: allow, Local: local}
}

func member(name string, services ...Service) Member {
	return Member{ID: name, Name: name, Reachable: true, Offer: &Offer{Address: name + ":8443", Services: services}}
}

func TestNamesAndRules(t *testing.T) {
	both := []Service{
		offered("ssh", "ssh", "localhost:22", "true", false),
		offered("bastion", "ssh", "10.0.0.1:22", "true", false),
		offered("db", "postgres", "127.0.0.1:5432", `node.name == "DB2.lan" && service.name == "db"`, true),
		offered("pool", "postgres", "[::1]:6432", `node.name == "db1"`, false),
	}
	lost := member("db1", offered("old", "tcp", "x:1", "true", false))
	lost.ID, lost.Reachable = "former", false
	c := newCatalog([]Member{member("db1", both...), lost, member("DB2.lan", both...), {ID: "x", Name: "older"}}, nil)
	var got []string
	for _, s := range c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services {
		got = append(got, fmt.Sprint(s.Name, s.Nodes))
	}
	want := "bastion[db1 DB2.lan] db.db2.lan[DB2.lan] pool[] pool.db1[db1] ssh.db1[db1] ssh.db2.lan[DB2.lan]"
	if strings.Join(got, " ") != want {
		t.Errorf("got %v\nwant %s", got, want)
	}
	if doubts := c.DividedNames(); len(doubts) != 1 || doubts[0].About != "service pool" {
		t.Errorf("divided names: %v", doubts)
	}
	if c.Retired("removed", "https://idp") {
		t.Error("a provider counts as retired, although an older node may have it")
	}
}

func TestHostWithoutSignInDiffersOnlyInWhatItSets(t *testing.T) {
	gateway, host := member("gateway"), member("host")
	gateway.Providers = []Provider{{Name: "sso"}}
	gateway.SettingsInEffect = map[string]string{"providers": "1", "sessions": "1", "admins": "1"}
	host.SettingsInEffect = map[string]string{"providers": "", "sessions": "", "admins": "2"}
	drift := newCatalog([]Member{gateway, host}, nil).Drift()
	if len(drift) != 1 || drift[0].Text != `the "admins" section differs between (gateway) and (host)` {
		t.Error(drift)
	}
}

func TestHashIgnoresOrderAndPaths(t *testing.T) {
	a, b := config.Provider{Name: "a", ClientSecretFile: "/one"}, config.Provider{Name: "b"}
	before := Hash([]config.Provider{a, b})
	a.ClientSecretFile = "/other"
	if Hash([]config.Provider{b, a}) != before {
		t.Error("equal providers differ")
	}
	a.Revalidate.Grace = time.Second
	if Hash([]config.Provider{a, b}) == before || Hash(config.Sessions{}) == Hash(config.Sessions{Reauthenticate: &[]string{}}) {
		t.Error("a difference is lost")
	}
}

func TestGroupsOfAllMembersCount(t *testing.T) {
	gateway, host := member("gateway"), member("host")
	host.Groups = []string{"dba"}
	if groups, all := newCatalog([]Member{gateway, host}, nil).Groups(); all || !slices.Equal(groups, host.Groups) {
		t.Error(groups, all)
	}
}

func TestLongOfferKeepsItsFirstServices(t *testing.T) {
	m := member("host", slices.Repeat([]Service{offered("db", "tcp", "x:1", "true", false)}, 100)...)
	data, omitted := m.Encode(2000)
	if kept := len(decode(data).Services); len(data) > 2000 || kept == 0 || kept+omitted != 100 {
		t.Errorf("%d bytes, %d kept, %d omitted", len(data), kept, omitted)
	}
}

func FuzzOffer(f *testing.F) {
	f.Add("b", `{"address":"b:1","services":[{"name":"w","host":"w.test","allow":"true"}]}`)
	f.Add("b", `{"address":"b:1","services":[{"name":"x\nProxyCommand y","allow":"("}]}`)
	f.Add("b c", `{"address":"b:1","services":[{"name":"x","local":true,"allow":"true"}]}`)
	f.Fuzz(func(t *testing.T, name, data string) {
		c := NewSource(func() Member { return member("a") },
			func() []cluster.Offer { return []cluster.Offer{{ID: "b", Name: name, Data: []byte(data)}} }).Get()
		for _, s := range c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services {
			if strings.ContainsAny(s.Name, " \n'\"*%") {
				t.Errorf("name %q", s.Name)
			}
		}
		for _, s := range c.Sites() {
			if len(s.Ports) == 0 {
				t.Errorf("site %+v", s)
			}
		}
		c.Drift()
	})
}

func TestNameOfALocalServiceIsNotListedForAnother(t *testing.T) {
	c := newCatalog([]Member{member("gw", offered("db", "tcp", "x:1", "true", false)),
		member("db1", offered("db", "tcp", "localhost:1", "true", true))}, nil)
	if got := fmt.Sprint(c.ServedBy("gw"), c.ServedBy("db1")); got != "[db.gw] [db.db1]" {
		t.Errorf("got %s", got)
	}
}

func TestNameOfTwoHostsLeadsToNeither(t *testing.T) {
	services := []Service{offered("db", "tcp", "localhost:1", "true", true),
		offered("ssh", "ssh", "localhost:22", "true", false), offered("wiki", "tcp", "x:1", "true", false)}
	for _, running := range [][2]bool{{true, true}, {true, false}, {false, true}} {
		one, other := member("db1", services...), member("DB1", services...)
		one.Reachable, other.Reachable, other.Address = running[0], running[1], "other:8443"
		c := newCatalog([]Member{member("gw"), one, other}, nil)
		got := c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services
		if len(got) != 1 || got[0].Name != "wiki" || len(c.SharedNames()) != 1 {
			t.Errorf("running %v: users get %+v, and operators %v", running, got, c.SharedNames())
		}
	}
}
