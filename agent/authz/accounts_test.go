// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

func withOwnerRule(t *testing.T, a *Authorizer, rule string) {
	t.Helper()
	use, err := a.Prepare(Policy{Rules: map[string]Rule{
		"ssh": {Allow: "true", Accounts: []AccountRule{{"owner", rule}, {"reader", "true"}}}}})
	if err != nil {
		t.Fatal(err)
	}
	use()
}

// An SSH client chooses its account unseen, from the certificate that it has.
func TestCertificateOutlivesNoLostAccount(t *testing.T) {
	clock, user, from := &countingClock{}, session.Session{Key: session.Key{1}}, netip.AddrPort{}
	a := NewAuthorizer(AuthorizerConfig{Clock: clock})
	withOwnerRule(t, a, "false")
	waiting := liveConnection{user, &session.Connection{Service: "ssh", Accounts: []string{"reader"}, Since: clock.Boot()}}

	withOwnerRule(t, a, "true")
	if got, err := a.Issue(user, "ssh", from); !slices.Equal(got, []string{"owner", "reader"}) {
		t.Fatalf("a certificate for %q: %v", got, err)
	}
	if err := a.recheckRules(waiting); err != nil {
		t.Errorf("a further account ends a connection: %v", err)
	}

	withOwnerRule(t, a, "false")
	if _, _, err := a.Grants(user, "ssh", from); !errors.Is(err, session.ErrAccountLost) {
		t.Errorf("a new connection, while the certificate is valid: %v", err)
	}
	if _, _, err := a.Grants(session.Session{Key: session.Key{2}}, "ssh", from); err != nil {
		t.Errorf("another session: %v", err)
	}

	clock.now = clock.now.Add(certificateLife + time.Second)
	if err := a.recheckRules(waiting); !errors.Is(err, session.ErrAccountLost) {
		t.Errorf("a connection that began before the certificate, and can have used it: %v", err)
	}
	if grants, _, err := a.Grants(user, "ssh", from); len(grants) != 1 || grants[0].Account != "reader" {
		t.Errorf("after the certificate's end: %v, %v", grants, err)
	}
}

func TestIssuedForgetsOnlyEndedSessions(t *testing.T) {
	var i issued
	live := func(key session.Key) bool { return key == session.Key{1} }
	for key := range byte(3) {
		i.note(1, session.Key{key}, "ssh", []string{"a"}, live)
	}
	i.note(session.Instant(0).Add(time.Hour), session.Key{9}, "ssh", []string{"a"}, live)
	if len(i.ends) != 2 || i.validAt(1, session.Key{1}, "ssh") == nil {
		t.Errorf("it remembers %v", i.ends)
	}
}

func TestGroupsInRulesOfAccountsCount(t *testing.T) {
	p := Policy{Rules: map[string]Rule{"db": {Allow: "true", Accounts: []AccountRule{{"a", `"dba" in identity.groups`}}}}}
	if groups, all := p.Groups(); all || !slices.Equal(groups, []string{"dba"}) {
		t.Errorf("%q, %v", groups, all)
	}
}
