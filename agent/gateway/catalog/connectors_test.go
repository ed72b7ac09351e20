// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// hubWith returns a member as other nodes decode it.
func hubWith(name string, reachable bool, connectors ...Connector) Member {
	data, _ := Offer{Address: "login.test:443", Connectors: connectors,
		Services: []Service{{Name: "own", Host: "wiki.test", Ports: []uint16{443}, Allow: "false"}},
		ForConnectors: []Service{{Name: "app", Host: "{connector}.test", Ports: []uint16{443},
			Allow: "true"}}}.Encode(cluster.MaxOffer)
	return Member{ID: name, Name: name, Reachable: reachable, Offer: decode(data)}
}

func TestAConnectorTakesNoOtherHostsPlace(t *testing.T) {
	c := newCatalog([]Member{
		hubWith("gw1", true, Connector{Name: "good", AwaySince: time.Now()}, Connector{Name: "login"},
			Connector{Name: "wiki"}, Connector{Name: "gw2"}, Connector{Name: "twice", Holder: "1"}),
		hubWith("gw2", true, Connector{Name: "good"}, Connector{Name: "twice", Holder: "2"}, Connector{Name: "$(id)"}),
		hubWith("gw3", false, Connector{Name: "removed"}),
	}, nil)
	list := c.For(session.Session{}, netip.Addr{}, time.Now()).Services
	if len(list) != 1 || list[0].Name != "app.good" || list[0].Host != "good.test" || list[0].Away {
		t.Errorf("users get %+v", list)
	}
	if problems := c.DisputedConnectors(); len(problems) != 2 {
		t.Errorf("operators read %+v", problems)
	}
	if c.CheckConnector("good", "thief") == nil || c.CheckConnector("good", "") != nil {
		t.Error("the name of a connector at another member must be free only for its holder")
	}
}

func TestFiveThousandConnectorsFitIntoAnOffer(t *testing.T) {
	var all []Connector
	for i := range 5000 {
		kind := fmt.Sprint(i % 10)
		all = append(all, Connector{Name: fmt.Sprint(kind, "-web", i), Holder: fmt.Sprintf("%020d", i), Token: kind,
			Labels: map[string]string{"kind": kind}})
	}
	got := hubWith("gw", true, all...).Connectors
	for _, c := range got {
		if c.Labels["kind"] != c.Name[:1] {
			t.Fatalf("%+v has the labels of another", c)
		}
	}
	if len(got) != len(all) {
		t.Errorf("%d have arrived", len(got))
	}
}

func TestUpstreamsOfAConnectorFollowItsLabels(t *testing.T) {
	offer := &Offer{ForConnectors: []Service{
		{Upstream: "127.0.0.1:5432", Connectors: map[string]string{"env": "prod"}},
		{Upstream: "127.0.0.1:6379", Connectors: map[string]string{"env": "test"}},
		{Upstream: "127.0.0.1:2222"},
	}}
	c := newCatalog([]Member{{ID: "a", Name: "a", Offer: offer}, {ID: "b", Name: "b", Offer: offer}}, nil)

	if got := fmt.Sprint(c.UpstreamsFor(map[string]string{"env": "prod"})); got != "[127.0.0.1:2222 127.0.0.1:5432]" {
		t.Errorf("got %s", got)
	}
}
