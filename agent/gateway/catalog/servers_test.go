// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOnlyOneServerMakesReplicas(t *testing.T) {
	groups := func(ofA, ofB string) func(a, b *Member) {
		return func(a, b *Member) {
			a.Services[0].ReplicaGroup = ofA
			b.Services[0].ReplicaGroup = ofB
		}
	}
	connector := func(a, b *Member) {
		for _, m := range []*Member{a, b} {
			m.ForConnectors = m.Services
			m.Services = nil
			m.Connectors = []Connector{{Name: "web1"}}
		}
	}

	for _, tc := range []struct {
		name, atA, atB string
		change         func(a, b *Member)
		replicas       bool
	}{
		{"equal", "db:1", "DB:1", nil, true},
		{"different", "staging:1", "prod:1", nil, false},
		{"one is off", "staging:1", "prod:1", func(_, b *Member) { b.Reachable = false }, false},
		{"one refuses the user", "staging:1", "prod:1", func(a, _ *Member) { a.Services[0].Allow = "false" }, false},
		{"two hosts with one name", "staging:1", "prod:1", func(_, b *Member) { b.Name = "a" }, false},
		{"loopback", "127.0.0.1:1", "127.0.0.1:1", nil, false},
		{"unspecified address", "0.0.0.0:1", "0.0.0.0:1", nil, false},
		{"loopback of one host", "[::1]:1", "[::1]:1", func(_, b *Member) { b.Direct = "a:9443" }, true},
		{"declared", "localhost:1", "two:1", groups("x", "x"), true},
		{"declared by one", "one:1", "two:1", groups("x", ""), false},
		{"declared different", "db:1", "db:1", groups("x", "y"), false},
		{"loopback of a connector", "localhost:1", "localhost:1", connector, true},
		{"loopback of a connector, beside a local namesake", "localhost:1", "localhost:1", func(a, b *Member) {
			connector(a, b)
			a.Name = "z" // so the service of the connector is listed first
			a.Services = []Service{offered("db", "tcp", "localhost:1", "true", true)}
		}, true},
		{"socket of a connector", "/run/db", "/run/db", connector, true},
		{"sockets of a connector", "/run/db", "/run/DB", connector, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a := member("a", offered("db", "tcp", tc.atA, "true", false))
			b := member("b", offered("db", "tcp", tc.atB, "true", false))
			if tc.change != nil {
				tc.change(&a, &b)
			}
			c := newCatalog([]Member{a, b}, nil)

			s := c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services[0]
			if (len(s.Nodes) > 0) != tc.replicas || (s.Servers == nil) != tc.replicas {
				t.Errorf("users get %+v", s)
			}
			if c.DiffersFrom(b.Name, s.Name) == tc.replicas {
				t.Error("the check of handshakes disagrees")
			}
			if warnings := append(c.DividedNames(), c.SharedNames()...); (warnings == nil) != tc.replicas {
				t.Errorf("operators get %v", warnings)
			}
		})
	}
}

// A user of staging who has not seen the connector before must not get production's server.
func TestNameOfAConnectorStaysDividedWithoutAMember(t *testing.T) {
	for _, tc := range []struct {
		name    string
		change  func(staging *Member)
		divided bool
	}{
		{"it is off", func(m *Member) { m.Reachable = false }, true},
		{"the connector has not reached it", func(m *Member) { m.Connectors = nil }, true},
		{"it wants other labels", func(m *Member) { m.ForConnectors[0].Connectors = map[string]string{"a": "b"} }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			members := []Member{member("prod"), member("staging")}
			for _, m := range members {
				m.ForConnectors = []Service{offered("db", "tcp", m.Name+":1", "true", false)}
				m.Connectors = []Connector{{Name: "web1"}}
			}
			tc.change(&members[1])
			c := newCatalog(members, nil)

			s := c.For(session.Session{}, netip.IPv6Loopback(), time.Now()).Services[0]
			if (len(s.Nodes) == 0) != tc.divided || (len(s.Servers) == 1) != tc.divided {
				t.Errorf("users get %+v", s)
			}
			if warnings := c.DividedNames(); (warnings != nil) != tc.divided {
				t.Errorf("operators get %v", warnings)
			}
		})
	}
}

func TestCapitalsDoNotMakeAnotherHost(t *testing.T) {
	was := member("a", offered("ssh", "ssh", "127.0.0.1:22", "true", true))
	is := member("a", offered("ssh", "ssh", "127.0.0.1:22", "true", true))
	was.ID = "earlier"
	was.Address = strings.ToUpper(was.Address)
	was.Reachable = false

	if problems := newCatalog([]Member{is, was}, nil).SharedNames(); problems != nil {
		t.Error(problems)
	}
}
