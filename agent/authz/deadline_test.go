// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestExtensionAndReloadPutTheEndOff(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: `now - identity.auth_time < duration("10m")`})
		c := r.connect(r.signIn("alice"))
		r.hasDeadline(c, 10*time.Minute, session.ErrSignInTooOld)

		r.signIn("alice")
		r.hasDeadline(c, 20*time.Minute-15*time.Second, session.ErrTimeOver)

		r.reload(Rule{Allow: "true"})
		r.isOpen(c, time.Hour, true)
		if _, next := r.watches.dueAt(0); next != 0 {
			r.t.Error("a rule without the time is still reviewed")
		}
	})
}

func TestAnAccountEndsAtItsOwnTime(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		const recent = `now - identity.auth_time < duration("5m")`
		r.reload(Rule{Allow: "true", Accounts: []AccountRule{{"owner", recent}, {"reader", "true"}}})
		alice := r.signIn("alice")
		owner := r.connect(alice, "owner")
		reader := r.connect(alice, "reader")

		// An SSH client can use a certificate that it gets after the start of its connection.
		bob := r.signIn("bob")
		shell := r.connect(bob, "reader")
		r.sleepUntil(5*time.Minute - 16*time.Second)
		_, err := r.Issue(bob, "app", shell.Source)
		r.must(err)

		r.hasDeadline(owner, 5*time.Minute, session.ErrSignInTooOld)
		r.hasDeadline(shell, 5*time.Minute, session.ErrTimeOver)
		r.isOpen(reader, time.Hour, true)
	})
}

func TestRefusalOfAllAccountsNamesAnOldSignIn(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true", Accounts: []AccountRule{{"owner", `now - identity.auth_time < duration("5m")`}}})
		alice := r.signIn("alice")
		r.sleepUntil(6 * time.Minute)

		if _, _, err := r.Grants(alice, "app", netip.AddrPort{}); !errors.Is(err, session.ErrSignInTooOld) {
			r.t.Errorf("the refusal: %v", err)
		}
	})
}

func TestARequestEndsAtItsOwnTime(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		const end = 20*time.Second + 300*time.Millisecond
		r.reload(Rule{Allow: `request.path != "/admin" || ` + r.before(end)})
		alice := r.signIn("alice")

		shared := r.connect(alice)
		_, streamEnded := r.request(alice, shared, "/admin", false)
		_, otherEnded := r.request(alice, shared, "/", false)

		websocket := r.authorize(alice) // a browser's first request comes before the registration
		r.request(alice, websocket, "/admin", true)
		r.must(r.register(websocket))

		declined := r.connect(alice)
		upgrade, _ := r.request(alice, declined, "/admin", true)
		r.hasDeadline(declined, end, session.ErrTimeOver)
		r.FinishRequest(upgrade)

		r.hasDeadline(websocket, end, session.ErrTimeOver)
		r.isOpen(shared, time.Hour, true)
		r.isOpen(declined, time.Hour, true)
		if at := time.Duration(streamEnded.Load()); at != end || otherEnded.Load() != 0 {
			r.t.Errorf("the stream has ended at %v, and the other request at %v", at, otherEnded.Load())
		}
	})
}

func TestDeadlinesFollowTheWallClock(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: r.before(time.Hour)})
		c := r.connect(r.signIn("alice"))

		r.sleepUntil(time.Second)
		r.wallBy.Store(int64(time.Hour - 18*time.Second))
		r.hasDeadline(c, 18*time.Second, session.ErrTimeOver)

		r.wallBy.Store(0)
		r.hasDeadline(c, time.Hour, session.ErrTimeOver)
	})
}

func TestASlowClientNeedsANewDecision(t *testing.T) {
	for _, withEngine := range []bool{false, true} {
		inSimulatedTime(t, func(r *timeRig) {
			if withEngine {
				r.reload(Rule{Allow: "true"}, usualEngine)
			} else {
				r.reload(Rule{Allow: r.before(time.Minute)})
			}

			c := r.authorize(r.signIn("alice"))
			r.sleepUntil(2 * time.Minute)
			if _, next := r.watches.dueAt(0); next != 0 {
				r.t.Error("an answer is kept without a connection")
			}
			if err := r.register(c); err != session.ErrStale {
				r.t.Errorf("with an engine: %t: %v", withEngine, err)
			}
		})
	}
}
