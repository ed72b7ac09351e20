// SPDX-License-Identifier: Apache-2.0

package proxy

import "testing"

func TestNamesakesShareNoPasswords(t *testing.T) {
	db := func(password string) Service {
		return Service{Name: "db", Upstream: Upstream{Address: "localhost:3306"}, CancelUser: "curfew",
			CancelPassword: password, Accounts: []Account{{Name: "reader", Password: password}}}
	}
	far := db("far")
	far.At = func(string) (Service, bool) { return Service{}, false }

	found := func(list []CancelAccount, name string) (passwords string) {
		s := &service{Name: name, Upstream: Upstream{Address: "LocalHost:3306"}}
		for _, c := range list {
			if c.isFor(s, c.Service) {
				passwords += c.Password
			}
		}
		password, _ := s.passwordIn(list, "reader")
		return passwords + "," + password
	}

	for name, tt := range map[string]struct {
		list     []CancelAccount
		own, far string
	}{
		"both":                    {CancelAccountsOf([]Service{db("own"), far}), "own,own", "far,far"},
		"only the own":            {CancelAccountsOf([]Service{db("own")}), "own,own", ","},
		"only that of connectors": {CancelAccountsOf([]Service{far}), ",", "far,far"},
	} {
		if own, far := found(tt.list, "db"), found(tt.list, "db.web1"); own != tt.own || far != tt.far {
			t.Errorf("%s: db gets %q, and db.web1 gets %q", name, own, far)
		}
	}
}
