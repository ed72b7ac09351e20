// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A connection keeps its service for a week. Its cancel needs the last password, also if a reload removes the account.
func TestCancelHasTheLastPassword(t *testing.T) {
	db := func(accounts ...Account) []Service {
		return []Service{{Name: "db", Protocol: ProtocolMySQL, CancelUser: "killer", CancelPassword: "own", Accounts: accounts}}
	}
	var p Proxy
	p.routes.Store(&routes{})
	old := newService(db(Account{Name: "reader", Password: "first"})[0], new(atomic.Int64), &p.routes)
	p.UseCancelAccounts(CancelAccountsOf(db(Account{Name: "reader", Password: "token"})))
	renewed := old.presentPassword(old.Accounts[0])
	p.UseCancelAccounts(CancelAccountsOf([]Service{{Name: "db", Accounts: []Account{{Name: "other", Password: "x"}}}}))
	if removed := old.presentPassword(old.Accounts[0]); renewed != "token" || removed != "token" {
		t.Errorf("after a renewal: %q; after its removal: %q", renewed, removed)
	}
	if user, _ := old.killAccount(); user != "killer" {
		t.Errorf("without cancel_as in the new settings, statements of all users are stopped as %q", user)
	}
}

func TestOnlyItsNameChoosesTheAccountOfAGrant(t *testing.T) {
	var c conn
	c.service = &service{accountNames: []string{"owner", "reader"}}
	c.grants = []session.Grant{{Account: "owner", Timed: true}, {Account: "reader"}}

	for asked, want := range map[string]string{"": "reader", "alice": "reader", "owner": "owner"} {
		if got := c.accountMeantBy(asked); got != want {
			t.Errorf("%q means %q", asked, got)
		}
	}
}
