// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestUsersSeeTheirAccountsOnOtherNodes(t *testing.T) {
	db := offered("db", "postgres", "db:5432", "true", false)
	db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: `"dba" in identity.groups`},
		{Name: "reader", Allow: `"eng" in identity.groups`}}
	c := newCatalog([]Member{member("gw"), member("a", db)}, nil)
	for groups, want := range map[string][]string{"dba eng": {"owner", "reader"}, "eng": {"reader"}, "sales": nil} {
		s := session.Session{Identity: session.Identity{Groups: strings.Fields(groups)}}
		list := c.For(s, netip.Addr{}, time.Now()).Services
		if len(list) != min(len(want), 1) || want != nil && !slices.Equal(list[0].AccountNames(), want) {
			t.Errorf("%s: %+v", groups, list)
		}
	}
}

func TestOnlyReplicasMayShareAnAuthority(t *testing.T) {
	for local, want := range map[bool]int{false: 0, true: 1} {
		s := offered("ssh", "ssh", "bastion:22", "true", local)
		s.Authority = "1234"
		if got := newCatalog([]Member{member("a", s), member("b", s)}, nil).SharedAuthorities(); len(got) != want {
			t.Errorf("local: %v: %v", local, got)
		}
	}
}

func TestOperatorsSeeAllAccountsWithTheirRules(t *testing.T) {
	db := offered("db", "postgres", "db:5432", "true", false)
	db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: "false"}, {Name: "reader", Allow: "true"}}

	got := newCatalog([]Member{member("gw"), member("a", db)}, nil).Services()[0].Accounts
	if want := []api.AccountInfo{{Name: "owner", Allow: "false"}, {Name: "reader", Allow: "true"}}; !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}
