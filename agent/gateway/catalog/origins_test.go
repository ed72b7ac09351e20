// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

func TestOriginsGiveWayBeforeConnectorsDo(t *testing.T) {
	longest := dialout.Origin{Version: strings.Repeat("1", 64),
		Address: netip.MustParseAddr("2001:db8:1111:2222:3333:4444:5555:6666")}

	for n, want := range map[int]dialout.Origin{1000: longest, 5000: {}} {
		var all []Connector
		for i := range n {
			all = append(all, Connector{Name: fmt.Sprint("web", i), Holder: fmt.Sprintf("%020d", i), Origin: longest})
		}

		got := hubWith("gw", true, all...).Connectors
		if len(got) != n || got[0].Origin != want || all[0].Origin != longest {
			t.Errorf("%d of %d have arrived, the first as %+v", len(got), n, got[0])
		}
	}
}

func TestOperatorsSeeTheBestKnownOrigin(t *testing.T) {
	address := netip.MustParseAddr("fe80::1")
	away := Connector{Name: "web", AwaySince: time.Now(), Version: "v1", Address: address.Next()}
	connected := func(version string) Connector {
		return Connector{Name: "web", Version: version, Address: address.WithZone("\x1b[2J")}
	}

	for claimed, want := range map[string]string{"v2.0.0+abc": "v2.0.0+abc", "\x1b[2J": "", strings.Repeat("9", 65): ""} {
		c := newCatalog([]Member{hubWith("gw1", true, away), hubWith("earlier-release", true, Connector{Name: "web"}),
			hubWith("gw2", true, connected(claimed)), hubWith("gw3", true, away)}, nil)
		if got := c.Connectors()[0]; got.Version != want || got.Address != address {
			t.Errorf("version %q: %+v", claimed, got)
		}
	}

	if got := newCatalog([]Member{hubWith("gw1", true, away)}, nil).Connectors()[0]; got.Version != "v1" {
		t.Errorf("a connector that is away: %+v", got)
	}
}
