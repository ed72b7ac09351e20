// SPDX-License-Identifier: Apache-2.0

//go:build linux

package authz

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOnlyACertifiedAccountEndsAnSSHConnection(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		const recent = `now - identity.auth_time < duration("5m")`
		r.reload(Rule{Allow: "true", Accounts: []AccountRule{{"owner", recent}, {"reader", "true"}}})
		connect := func(name string, accounts ...string) *session.Connection {
			s := r.signIn(name)
			for _, account := range accounts {
				_, err := r.SSHLedger().Issue(s, "app", account, netip.AddrPort{})
				r.must(err)
			}
			grants, _, err := r.Grants(s, "app", netip.AddrPort{})
			r.must(err)

			c := r.connect(s, accountsIn(r.SSHLedger().Certified(s, "app", netip.AddrPort{}, grants))...)
			if warns := r.SSHLedger().InUse(s, "app", "owner"); warns != slices.Contains(c.Accounts, "owner") {
				r.t.Errorf("%s is warned of a cut: %t", name, warns)
			}
			return c
		}

		everyday := connect("alice", "reader")
		ownKey := connect("bob")
		both := connect("carol", "owner", "reader")
		earlierRelease := connect("dave", "")
		r.hasDeadline(both, 5*time.Minute, session.ErrSignInTooOld)
		r.hasDeadline(earlierRelease, 5*time.Minute, session.ErrSignInTooOld)
		r.isOpen(everyday, time.Hour, true)
		r.isOpen(ownKey, time.Hour, true)
	})
}

// A client opens its tunnel, gets a certificate with a second session, and signs out of that.
func TestASecondSessionHidesNoCertificate(t *testing.T) {
	a, second, open := twoSessions(t, &countingClock{})
	withOwnerRule(t, a, "true")
	a.SSHLedger().Certified(open.session, "ssh", open.Source, []session.Grant{{Account: "reader"}, {Account: "owner"}})

	_, issued := a.SSHLedger().Issue(second, "ssh", "owner", open.Source)
	_, ended := a.Table.End(second.ID, session.End{Reason: session.ReasonLogout})
	if err := errors.Join(issued, ended, a.recheckRules(a.rules.Load(), open)); err != nil {
		t.Fatal(err)
	}

	upgraded := NewAuthorizer(a.AuthorizerConfig)
	for _, records := range a.SSHLedger().All() {
		upgraded.SSHLedger().Restore(records)
	}
	for _, a := range []*Authorizer{a, upgraded} {
		withOwnerRule(t, a, "false")
		if err := a.recheckRules(a.rules.Load(), open); !errors.Is(err, session.ErrAccountLost) {
			t.Errorf("after the account's end: %v", err)
		}
	}
}
