// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// countingClock advances with each reading.
type countingClock struct{ now session.Instant }

func (c *countingClock) Boot() session.Instant   { c.now++; return c.now }
func (c *countingClock) Coarse() session.Instant { return c.now }
func (c *countingClock) Wall() time.Time         { return time.Unix(0, 0) }

// The review of live connections can begin long after a change. No connection may get in on an old decision meanwhile.
func TestDecisionIsStaleBeforeTheReviewBegins(t *testing.T) {
	id := session.ID{1}
	for _, change := range []string{"new policy", "new claims"} {
		t.Run(change, func(t *testing.T) {
			clock := &countingClock{}
			a := NewAuthorizer(AuthorizerConfig{Agent: NoAgent{}, Clock: clock})
			use, err := a.Prepare(Policy{Rules: map[string]Rule{"db": {Allow: "false"}}})
			if err != nil {
				t.Fatal(err)
			}
			c := session.NewConnection(id)
			if c.Since = clock.Boot(); a.Stale(c) {
				t.Error("a decision is stale although nothing has changed")
			}
			if change == "new policy" {
				use()
			} else {
				a.ReviewSoon(id)
			}
			if !a.Stale(c) {
				t.Error("a decision from before the change still counts")
			}
			if c.Since = clock.Boot(); a.Stale(c) {
				t.Error("a decision from after the change is stale")
			}
		})
	}
}
