// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestCatalogSaysWhichGrantOpensWhat(t *testing.T) {
	db := offered("db", "postgres", "10.0.0.5:5432", "true", false)
	db.AccountRules = []authz.AccountRule{{Name: "reader", Allow: "true"}, {Name: "owner", Allow: `"prod" in grants`}}
	host := member("host", db,
		offered("box", "ssh", "10.0.0.6:22", `"prod" in grants`, false),
		offered("payroll", "tcp", "10.0.0.7:7", `"hr" in identity.groups && "prod" in grants`, false),
		offered("typo", "tcp", "10.0.0.8:7", `"prdo" in grants`, false))
	host.Grants = []Grant{{Name: "prod", OnlyRoot: true}}
	gateway := member("gw")
	gateway.Address = "gw:443"
	gateway.Grants = []Grant{{Name: "prod"}}
	c := newCatalog([]Member{host, gateway}, nil)

	now := time.Now()
	alice := session.Session{Identity: session.Identity{Subject: "a1", Email: "boss@example.com", EmailUnverified: true}}
	list := func(held ...session.TimedGrant) (text string) {
		for _, s := range c.WithClosed(alice, netip.Addr{}, now, held...).Services {
			var needs [][]string
			for _, n := range s.GrantNeeds() {
				needs = append(needs, []string{n.Name, n.Account, n.Who, n.Node, n.Agent})
			}
			text += fmt.Sprintln(s.Name, s.Closed, s.AccountNames(), needs)
		}
		return text
	}

	if got := list(); got != "box true [] [[prod  a1 gw gw:443]]\ndb false [reader] [[prod owner a1 gw gw:443]]\n" {
		t.Errorf("without the grant:\n%s", got)
	}
	prod := session.TimedGrant{Name: "prod", Until: now.Add(time.Hour)}
	if got := list(prod); got != "box false [] []\ndb false [reader owner] []\n" {
		t.Errorf("with the grant:\n%s", got)
	}
	if got := c.WithClosed(alice, netip.Addr{}, now, prod).Services[1].UsualAccount; got != "reader" {
		t.Errorf("the usual account is %q", got)
	}
	if got := c.UnknownGrants(); len(got) != 1 || got[0].Text != `no one can get "prdo", which the rules for typo refer to` {
		t.Errorf("unknown: %v", got)
	}

	prod.Until = now.Add(time.Minute)
	ends, _ := c.Ends(EndsQuery{Session: alice, Grants: authz.HeldGrants{prod}, Now: now, Limit: now.Add(time.Hour),
		Engine: func(session.Session, string) time.Time { return time.Time{} }})
	if len(ends) != 2 || ends[0].Grant != "prod" || ends[1].Grant != "prod" {
		t.Errorf("ends: %+v", ends)
	}
	if got := fmt.Sprint(c.ReadersOf("prod")); got != "[box db payroll] [box] []" {
		t.Errorf("read by %s", got)
	}
}

func TestGrantKeepsTheUsualAccountsInFront(t *testing.T) {
	const needsGrant = `"prod" in grants`
	now := time.Now()
	prod := session.TimedGrant{Name: "prod", Until: now.Add(time.Hour)}

	for _, tc := range []struct{ service, writer, want string }{
		{"true", "true", "[reader writer owner]"},
		{"true", "false", "[reader owner]reader"},
		{needsGrant, "false", "[reader owner]reader"},
	} {
		db := offered("db", "postgres", "10.0.0.5:5432", tc.service, false)
		db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: needsGrant}, {Name: "reader", Allow: "true"},
			{Name: "writer", Allow: tc.writer}}
		host := member("host", db)
		host.Grants = []Grant{{Name: "prod"}}
		c := newCatalog([]Member{host}, nil)

		listed := append(c.For(session.Session{}, netip.Addr{}, now, prod).Services,
			c.WithClosed(session.Session{}, netip.Addr{}, now, prod).Services[0])
		if tc.service == needsGrant {
			listed = append(listed, c.WithClosed(session.Session{}, netip.Addr{}, now).Services[0])
		}

		for i, s := range listed {
			if got := fmt.Sprint(s.AccountNames(), s.UsualAccount); got != tc.want {
				t.Errorf("%+v, list %d: %s", tc, i, got)
			}
		}
	}
}

func TestUsualAccountIsTheSameAtNight(t *testing.T) {
	const byDay = `now.getHours("UTC") >= 9 && now.getHours("UTC") < 17`

	box := offered("box", "ssh", "10.0.0.6:22", "true", false)
	box.AccountRules = []authz.AccountRule{{Name: "root", Allow: `"prod" in grants`},
		{Name: "deploy", Allow: byDay + ` || "prod" in grants`}}
	host := member("host", box)
	host.Grants = []Grant{{Name: "prod"}}

	night := time.Date(2026, 3, 2, 22, 0, 0, 0, time.UTC)
	listed := newCatalog([]Member{host}, nil).WithClosed(session.Session{}, netip.Addr{}, night).Services[0]
	if !listed.Closed || listed.UsualAccount != "deploy" {
		t.Errorf("closed: %t, accounts: %v, usual: %q", listed.Closed, listed.AccountNames(), listed.UsualAccount)
	}
}

func TestOnlyAKnownServiceIsSaidToReadNoGrant(t *testing.T) {
	c := newCatalog([]Member{
		member("live", offered("db", "postgres", "127.0.0.1:5432", `"prod" in grants`, true)),
		member("staging", offered("db", "postgres", "127.0.0.1:5432", "true", true)),
		member("shortened"),
	}, nil)

	for node, want := range map[string]bool{"live": true, "staging": false, "shortened": true, "removed": true} {
		if got := c.MayReadGrant(node, "db", "prod"); got != want {
			t.Errorf("db at %s: %t", node, got)
		}
	}
}

func TestARequestForAGrantNamesTheIssuerIfThereAreSeveral(t *testing.T) {
	const corp = "https://corp.example"
	alice := session.Session{Identity: session.Identity{Issuer: corp, Subject: "alice"}}

	for elsewhere, want := range map[string]bool{corp: false, "https://partner.example": true} {
		gateway := member("gw", offered("box", "ssh", "10.0.0.6:22", `"prod" in grants`, false))
		gateway.Address = "gw:443"
		gateway.Grants = []Grant{{Name: "prod"}}
		gateway.Providers = []Provider{{Name: "corp", Issuer: corp}}
		other := member("other")
		other.Providers = []Provider{{Name: "second", Issuer: elsewhere}}

		c := newCatalog([]Member{gateway, other}, nil)
		need := c.WithClosed(alice, netip.Addr{}, time.Now()).Services[0].GrantNeeds()[0]
		inHint := strings.Contains(need.Hint(), " --issuer "+corp)
		inLink := strings.Contains(need.Link(), "issuer="+url.QueryEscape(corp))
		if inHint != want || inLink != want {
			t.Errorf("beside %s: %s\n%s", elsewhere, need.Hint(), need.Link())
		}
	}
}

func TestAnAccountNamesAllGrantsThatItNeeds(t *testing.T) {
	db := offered("db", "postgres", "10.0.0.5:5432", `"visit" in grants`, false)
	db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: `"prod" in grants`}, {Name: "reader", Allow: "true"}}
	host := member("host", db)
	host.Grants = []Grant{{Name: "prod"}, {Name: "visit"}}
	listed := newCatalog([]Member{host}, nil).WithClosed(session.Session{}, netip.Addr{}, time.Now()).Services[0]

	var got string
	for _, need := range listed.GrantNeeds() {
		got += need.Account + ": " + need.Describe() + "; "
	}
	if got != "owner: the grants prod and visit; reader: the grant visit; " {
		t.Error(got)
	}
	if got := endtext.Closed(listed.Service, time.UTC).Error(); got != "closed until you have the grant visit" {
		t.Error(got)
	}
}
