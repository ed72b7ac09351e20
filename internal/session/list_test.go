// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		names := map[ID]string{}
		add := func(name string, absolute, idle time.Duration, groups ...string) Session {
			s, err := h.Create(Session{Key: Key{byte(len(names) + 1)}, Identity: Identity{Subject: name, Groups: groups}, IdleTimeout: idle}, absolute)
			if err != nil {
				t.Fatal(err)
			}
			names[s.ID] = name
			time.Sleep(time.Second)
			return s
		}
		add("alice", 3*time.Hour, 0, "Billing") // searches also match IDs, so each text has a letter that no ID has
		bob := add("bob", time.Hour, 0)
		add("carol", 4*time.Hour, 10*time.Minute)
		dora := add("dora", 2*time.Hour, 0)
		c := NewConnection(bob.ID)
		c.Service, c.Source = "Orders", netip.MustParseAddrPort("10.1.2.3:4")
		if _, _, err := h.Attach(c); err != nil {
			t.Fatal(err)
		}
		if _, err := h.End(dora.ID, End{Reason: ReasonKilled}); err != nil {
			t.Fatal(err)
		}
		for _, tc := range []struct {
			list  List
			want  string
			total int
		}{
			{List{}, "[carol bob alice]", 3},
			{List{Ended: true}, "[dora carol bob alice]", 4},
			{List{Soonest: true}, "[carol bob alice]", 3},
			{List{Soonest: true, Limit: 1}, "[carol]", 3},
			{List{Limit: 2}, "[carol bob]", 3},
			{List{Subject: "alice"}, "[alice]", 1},
			{List{Text: "bill"}, "[alice]", 1},
			{List{Text: "order"}, "[bob]", 1},
			{List{Text: "10.1.2"}, "[bob]", 1},
			{List{Text: bob.ID.String()}, "[bob]", 1},
			{List{Text: "dora"}, "[]", 0},
		} {
			var got []string
			first, total := h.List(tc.list)
			for _, e := range first {
				got = append(got, names[e.Session.ID])
			}
			if fmt.Sprint(got) != tc.want || total != tc.total {
				t.Errorf("%+v: %v of %d, want %s of %d", tc.list, got, total, tc.want, tc.total)
			}
		}
		if got := h.ByService(); len(got) != 1 || got["Orders"] != 1 {
			t.Errorf("connections by service: %v", got)
		}
	})
}

// With a limit, the list is the beginning of the whole list.
func TestListWithALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for i := range 100 {
			h.create(t, byte(i+1), time.Duration(1+i*37%100)*time.Minute, 0)
		}
		id := func(e Entry) ID { return e.Session.ID }
		whole, _ := h.List(List{Soonest: true})
		for _, limit := range []int{1, 2, 7, 99, 100, 200} {
			first, total := h.List(List{Soonest: true, Limit: limit})
			if total != 100 || !slices.EqualFunc(first, whole[:min(limit, 100)], func(a, b Entry) bool { return id(a) == id(b) }) {
				t.Errorf("the first %d sessions differ from the whole list", limit)
			}
		}
	})
}
