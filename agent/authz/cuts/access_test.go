// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

type rules = map[string]authz.Rule

// compareRules signs in each user with a group of the session's number: "0", "1" and so on.
func compareRules(ctx context.Context, t *testing.T, old, next rules, users ...string) *api.AccessChanges {
	return comparePolicies(ctx, t, authz.Policy{Rules: old}, authz.Policy{Rules: next}, users...)
}

func comparePolicies(ctx context.Context, t *testing.T, old, next authz.Policy, users ...string) *api.AccessChanges {
	table, err := session.NewTable(session.TableConfig{Clock: stillClock{}})
	must(t, err)
	for i, name := range users {
		user := session.Identity{Issuer: "corp", Subject: name, Groups: []string{fmt.Sprint(i)}}
		_, err := table.Create(session.Session{Key: session.Key{1, byte(i)}, Identity: user}, time.Hour)
		must(t, err)
	}

	a := authz.NewAuthorizer(authz.AuthorizerConfig{Table: table, Clock: stillClock{}, Log: slog.New(slog.DiscardHandler),
		Agent: agent{}})
	use, err := a.Prepare(old)
	must(t, err)
	use()

	changes, err := CompareAccess(ctx, Config{Table: table, Authorizer: a, Policy: next}, old, []string{"web1", "web2"})
	must(t, err)
	return changes
}

func TestCompareAccess(t *testing.T) {
	const office = `cidr("10.0.0.0/8").containsIP(source)`
	db := func(allow string) rules { return rules{"db": {Allow: allow}} }
	account := func(name, allow string) rules {
		accounts := []authz.AccountRule{{Name: "reader", Allow: "true"}, {Name: name, Allow: allow}}
		return rules{"db": {Allow: "true", Accounts: accounts}}
	}
	ssh := func(labels map[string]string) rules { return rules{"ssh.*": {Allow: "true", Connectors: labels}} }

	for name, tc := range map[string]struct {
		old, next rules
		want      []string
	}{
		"her other session":  {db(`"0" in identity.groups`), db(`"1" in identity.groups`), nil},
		"the same network":   {db(office), db(office), nil},
		"another network":    {db(office), db("!" + office), []string{"db/ unknown>unknown"}},
		"removed service":    {db("true"), nil, []string{"db/ allowed>refused"}},
		"added service":      {nil, db("true"), []string{"db/ refused>allowed"}},
		"account in network": {account("a", "true"), account("a", office), []string{"db/a allowed>unknown"}},
		"renamed account": {account("a", "true"), account("b", "true"),
			[]string{"db/a allowed>refused", "db/b refused>allowed"}},
		"fewer connectors": {ssh(map[string]string{}), ssh(map[string]string{"host": "web1"}),
			[]string{"ssh.web2/ allowed>refused"}},
	} {
		var got []string
		for _, c := range compareRules(t.Context(), t, tc.old, tc.next, "alice", "alice").List {
			got = append(got, fmt.Sprintf("%s/%s %s>%s", c.Service, c.Account, c.Before, c.After))
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestComparisonSaysWhatItLeavesOut(t *testing.T) {
	var users []string
	many := rules{}
	for i := range maxListed + 1 {
		users = append(users, fmt.Sprint("user", i))
		many[fmt.Sprint("db", i)] = authz.Rule{Allow: "true"}
	}
	one := rules{"db": {Allow: "true"}}

	if c := compareRules(t.Context(), t, one, nil, users[:120]...).List[0]; c.Count != 120 || len(c.People) != maxPeople {
		t.Errorf("%d of %d people", len(c.People), c.Count)
	}
	if got := compareRules(t.Context(), t, many, nil, "alice"); len(got.List) != maxListed || got.Omitted != 1 {
		t.Errorf("%d services, and %d more", len(got.List), got.Omitted)
	}

	late, cancel := context.WithCancel(t.Context())
	cancel()
	if got := compareRules(late, t, one, nil, "alice"); !slices.Equal(got.Unchecked, []string{"db"}) {
		t.Errorf("without time: %+v", got)
	}
}

func TestCompareRights(t *testing.T) {
	const isAlice = `"0" in identity.groups`
	policy := func(admin, give, take string) authz.Policy {
		unchanged := authz.AdminRule{Allow: `source == "10.0.0.2"`, Roles: []string{"view"}}
		return authz.Policy{Admins: []authz.AdminRule{unchanged, {Allow: admin, Roles: []string{"kill"}}},
			Givers: []authz.AdminRule{{Allow: give, Roles: []string{"prod"}}},
			Takers: []authz.AdminRule{{Allow: take, Roles: []string{"prod"}}}}
	}
	next := policy(isAlice+` && source == "10.0.0.1"`, `"O" in identity.groups`, "true")

	var got []string
	for _, c := range comparePolicies(t.Context(), t, policy(isAlice, isAlice, isAlice), next, "alice", "bob").List {
		got = append(got, fmt.Sprintf("%s: %s %s", c.Right, c.People[0].User, c.After))
	}
	want := []string{"give prod: alice refused", "role kill: alice unknown", "take prod: bob allowed"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
