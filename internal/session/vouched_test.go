// SPDX-License-Identifier: Apache-2.0

package session

import (
	"testing"
	"testing/synctest"
	"time"
)

// An older node drops what the provider has said of an address. The next node must doubt it until it hears better.
func TestAddressThroughAnOlderNodeIsDoubted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0)
		origin, other := c.tables[0], c.tables[1]
		origin.cfg.Peers = &hooks{}
		for _, table := range c.tables {
			table.cfg.EmailTrust = func(string) (vouched, doubted bool) { return false, true }
		}

		user := Identity{Issuer: "corp", Subject: "s", Email: "a@example.com", EmailVouched: true}
		s, err := origin.Create(Session{Key: Key{1}, Identity: user}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		whole := origin.Records([]ID{s.ID})[0]
		stripped := whole
		stripped.Identity.EmailVouched = false

		expect := func(table *harness, r Record, want string) {
			t.Helper()
			_, err := table.Merge([]Record{r})
			got, _ := table.ByID(s.ID)
			if err != nil || got.Identity.Verified().Email != want || got.Identity.Email != user.Email {
				t.Errorf("%+v, %v; want the address %q", got.Identity, err, want)
			}
		}
		expect(other, stripped, "")
		expect(origin, other.Records([]ID{s.ID})[0], user.Email) // the doubt does not spread
		expect(other, whole, user.Email)
		expect(other, stripped, user.Email)
	})
}
