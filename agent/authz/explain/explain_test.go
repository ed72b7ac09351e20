// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

type stillClock struct{}

func (stillClock) Boot() session.Instant   { return session.Instant(time.Hour) }
func (stillClock) Coarse() session.Instant { return session.Instant(time.Hour) }
func (stillClock) Wall() time.Time         { return time.Date(2030, 3, 12, 10, 0, 0, 0, time.UTC) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newNode returns a node without a cluster, whose service db is for the group dba.
func newNode(t *testing.T, db config.Service, accounts ...authz.AccountRule) *Explainer {
	db.Name = "db"
	table, err := session.NewTable(session.TableConfig{Clock: stillClock{}})
	must(t, err)

	authorizer := authz.NewAuthorizer(authz.AuthorizerConfig{Agent: authz.NoAgent{}, Table: table, Clock: stillClock{}})
	use, err := authorizer.Prepare(authz.Policy{
		Rules: map[string]authz.Rule{"db": {Allow: `"dba" in identity.groups`, Accounts: accounts}}})
	must(t, err)
	use()

	return New(Config{Fanout: fanout.Alone("1", "gw1"), Table: table, Clock: stillClock{}, Authorizer: authorizer,
		Settings: fakesettings.Of(config.Config{Services: []config.Service{db}}), Agent: agent{}})
}

func signIn(t *testing.T, x *Explainer, issuer, name, group string, bound ...netip.Addr) {
	s := session.Session{Key: sha256.Sum256([]byte(issuer + name + group)),
		Identity:  session.Identity{Issuer: issuer, Subject: "id-" + name, UserName: name, Groups: []string{group}},
		BindAddrs: bound}

	_, err := x.Table.Create(s, 12*time.Hour)
	must(t, err)
}

func ask(t *testing.T, x *Explainer, q api.ExplainQuery) api.Explanation {
	t.Helper()
	q.Service = "db"
	e, err := x.Explain(t.Context(), q)
	must(t, err)
	return e
}

func TestOneSessionIsEnoughButNamesakesMustAgree(t *testing.T) {
	x := newNode(t, config.Service{})
	signIn(t, x, "corp", "bob", "dba")
	signIn(t, x, "corp", "bob", "staff")
	if e := ask(t, x, api.ExplainQuery{Subject: "bob"}); e.Answer != api.AccessAllowed || len(e.Nodes[0].Access) != 2 {
		t.Errorf("two sessions: %+v", e)
	}

	signIn(t, x, "partner", "bob", "staff")
	if e := ask(t, x, api.ExplainQuery{Subject: "bob"}); e.Answer != api.AccessMixed {
		t.Errorf("two people: %+v", e)
	}
	if n := ask(t, x, api.ExplainQuery{}).Nodes[0]; len(n.Access) != 1 || n.Refused != 1 {
		t.Errorf("the list: %+v", n)
	}
}

func TestListSaysWhatItLeavesOut(t *testing.T) {
	x := newNode(t, config.Service{})
	for i := range maxPeople + 5 {
		signIn(t, x, "corp", fmt.Sprint("user", i), "dba")
	}
	if n := ask(t, x, api.ExplainQuery{}).Nodes[0]; len(n.Access) != maxPeople || n.Omitted != 5 {
		t.Errorf("%d listed, %d omitted", len(n.Access), n.Omitted)
	}

	const size = 10_000
	answer, err := listing.FitJSON(&ask(t, x, api.ExplainQuery{}).Nodes[0], size, askToExplain.Shorten)
	must(t, err)
	var n api.NodeExplanation
	must(t, json.Unmarshal(answer, &n))
	if len(answer) > size || len(n.Access) == 0 || len(n.Access)+n.Omitted != maxPeople+5 {
		t.Errorf("%d bytes, %d listed, %d omitted", len(answer), len(n.Access), n.Omitted)
	}
}

func TestAccessLastsAsLongAsItsAccounts(t *testing.T) {
	for protocol, hour := range map[string]int{config.ProtocolPostgres: 18, config.ProtocolSSH: 12} {
		x := newNode(t, config.Service{Protocol: protocol}, authz.AccountRule{Name: "early", Allow: "now.getHours() < 12"},
			authz.AccountRule{Name: "late", Allow: "now.getHours() < 18"}, authz.AccountRule{Name: "never", Allow: "false"})
		signIn(t, x, "corp", "bob", "dba")

		a := ask(t, x, api.ExplainQuery{Subject: "bob"}).Nodes[0].Access[0]
		if len(a.Accounts) != 2 || a.Limits[0].By != api.LimitRule || a.Limits[0].At.Hour() != hour {
			t.Errorf("%s: %+v", protocol, a)
		}

		evening := stillClock{}.Wall().Add(9 * time.Hour)
		a = ask(t, x, api.ExplainQuery{Subject: "bob", At: evening}).Nodes[0].Access[0]
		if last := a.Conditions[len(a.Conditions)-1]; a.Answer != api.AccessRefused || last.Kind != "accounts" || !last.Refuses {
			t.Errorf("%s in the evening: %+v", protocol, a)
		}
	}
}

func TestPlainListenersGoByTheAddress(t *testing.T) {
	x := newNode(t, config.Service{PlainListen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")}})
	signIn(t, x, "corp", "bob", "dba", netip.MustParseAddr("10.0.0.1"))

	for source, want := range map[netip.Addr]string{
		{}:                              "map 10.0.0.1 to this session",
		netip.MustParseAddr("10.0.0.2"): "refuse 10.0.0.2",
	} {
		notes := ask(t, x, api.ExplainQuery{Subject: "bob", Source: source}).Nodes[0].Access[0].Notes
		if !slices.ContainsFunc(notes, func(note string) bool { return strings.Contains(note, want) }) {
			t.Errorf("%q lacks %q", notes, want)
		}
	}
}

type agent struct{ Agent }

func (agent) WayAround(context.Context, *config.Service) api.WayAround { return api.WayAround{} }
func (agent) Services() []api.ServiceInfo {
	return []api.ServiceInfo{{Name: "db", Nodes: []string{"gw1"}}}
}
func (agent) Admit(string) error { return nil }

func (agent) HasOffer(roster.ID) bool { return true }
