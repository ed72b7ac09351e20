// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

const officeHours = `now.getDayOfWeek("Europe/Berlin") in [1, 2, 3, 4, 5] && now.getHours("Europe/Berlin") in [8, 17]`

// onFridayEvening lists the services of other members for a user who has signed in two hours before.
func onFridayEvening(members ...Member) []api.CatalogService {
	now := time.Date(2030, 3, 29, 20, 0, 0, 0, time.UTC) // summer time begins on Sunday
	user := session.Session{Identity: session.Identity{Groups: []string{"staff"}}, Created: now.Add(-2 * time.Hour)}
	return newCatalog(append([]Member{member("gw")}, members...), nil).WithClosed(user, netip.Addr{}, now).Services
}

func hoursOf(list []api.CatalogService) (text string) {
	for _, s := range list {
		text += fmt.Sprint(s.Name, s.Nodes)
		if s.Closed {
			text += " closed"
		}
		if !s.Opens.IsZero() {
			text += s.Opens.Format(" 01-02 15:04:05")
		}
		text += ";"
	}
	return text
}

func TestOnlyItsUsersSeeAClosedService(t *testing.T) {
	for _, tc := range [][2]string{
		{`"staff" in identity.groups && ` + officeHours, "db[a] closed 04-01 06:00:00;"},
		{officeHours + ` && now - session.created < duration("1h")`, "db[a] closed 04-01 06:00:00;"},
		{officeHours + ` && now > timestamp("2030-06-01T00:00:00Z")`, "db[a] closed 06-03 06:00:00;"},
		{`now >= timestamp("2030-06-01T00:00:07Z")`, "db[a] closed 06-01 00:00:07;"},
		{`now < timestamp("2030-03-29T19:00:00Z")`, "db[a] closed;"},
		{`now.getHours() == 20`, "db[a];"},

		{officeHours + ` && "dba" in identity.groups`, ""},
		{officeHours + ` && now < timestamp("2030-03-29T00:00:00Z")`, ""},
		{`now - session.created < duration("1h")`, ""}, // she only needs to extend
		{`now.getHours() == 25`, ""},
		{`now.getHours("No/Where") == 8`, ""},
		{`false`, ""},
	} {
		if got := hoursOf(onFridayEvening(member("a", offered("db", "postgres", "db:1", tc[0], false)))); got != tc[1] {
			t.Errorf("%s: got %q, want %q", tc[0], got, tc[1])
		}
	}
}

func TestAClosedServiceShowsOnlyTheUsersAccounts(t *testing.T) {
	db := offered("db", "postgres", "db:1", "true", false)
	db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: `"dba" in identity.groups && ` + officeHours}}
	if list := onFridayEvening(member("a", db)); len(list) > 0 {
		t.Errorf("without an account: %+v", list)
	}

	db.AccountRules = append(db.AccountRules, authz.AccountRule{Name: "reader", Allow: officeHours})
	list := onFridayEvening(member("a", db))
	if len(list) != 1 || !list[0].Closed || !slices.Equal(list[0].AccountNames(), []string{"reader"}) {
		t.Errorf("with an account: %+v", list)
	}
}

func TestReplicasWithDifferentHours(t *testing.T) {
	a := member("a", offered("db", "postgres", "10.0.0.1:1", officeHours, false))
	for _, tc := range []struct{ upstream, allow, want string }{
		{"10.0.0.1:1", "true", "db[b];"},
		{"10.0.0.1:1", "now.getHours() == 23", "db[a b] closed 03-29 23:00:00;"},
		{"10.0.0.2:1", "true", "db[];db.a[a] closed 04-01 06:00:00;db.b[b];"},
	} {
		b := member("b", offered("db", "postgres", tc.upstream, tc.allow, false))
		if got := hoursOf(onFridayEvening(a, b)); got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
