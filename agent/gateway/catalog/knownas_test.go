// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestKnownAsInACluster(t *testing.T) {
	known := func(name, upstream string, local bool, addresses ...string) Service {
		s := offered(name, "tcp", upstream, "true", local)
		if addresses != nil {
			s.KnownAs = &addresses
		}
		return s
	}

	other := member("b", known("replica", "r:1", false, "r:1"), known("own", "x:1", true, "own:1"),
		known("divided", "d2:1", false, "d2:1"))
	data, _ := other.Encode(1 << 20)
	other.Offer = decode(data)
	c := newCatalog([]Member{member("a", known("replica", "r:1", false), known("own", "x:1", true, "OWN:1"),
		known("divided", "d1:1", false, "d1:1")), other, {ID: "x", Name: "older"}}, nil)

	var got []string
	for _, s := range c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services {
		got = append(got, fmt.Sprintf("%s%v", s.Name, s.KnownAddresses()))
	}
	want := "divided[] divided.a[d1:1] divided.b[d2:1] own.a[OWN:1] own.b[own:1] replica[r:1]"
	if strings.Join(got, " ") != want {
		t.Errorf("got %v\nwant %s", got, want)
	}

	if drift := c.Drift(); len(drift) != 1 || !strings.HasPrefix(drift[0].Text, "own.a, own.b are all known as own:1") {
		t.Errorf("the problems are %v", drift)
	}
}
