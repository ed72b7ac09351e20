// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A service is closed for a user if its rules refuse her now, and allow her at another time. Only such a user learns
// of its hours. The search lets nobody in.

const (
	// openingSpan is how far a search looks from now, and from each later time that the rules name. Hours repeat weekly.
	openingSpan = 8 * 24 * time.Hour
	// refusalBudget limits the search for one refused connection.
	refusalBudget = 100 * time.Millisecond
)

// OpenAt returns a time at which a service is open for an input that it refuses now. Accounts has the policies of its
// accounts, of which one must hold, too. The time is the next opening, or else an earlier time of the session.
//
// It is zero if there is none, if the user only needs to extend the session, or if the search takes longer than budget.
// More than a quarter of an hour ahead, the search can miss an opening that is shorter than that.
func (p *Program) OpenAt(in Input, accounts []*Program, budget time.Duration) time.Time {
	clock := *p.clock
	for _, account := range accounts {
		clock = clock.with(*account.clock)
	}
	isOpen := func(in Input, at time.Time) bool {
		allows := func(p *Program) bool { return p.AllowsAt(in, at) }
		return allows(p) && (len(accounts) == 0 || slices.ContainsFunc(accounts, allows))
	}

	// Most users are refused whatever the time is, and need no search.
	always := in
	always.anyTime = true
	if !clock.readsNow || !isOpen(always, in.Now) || isOpen(in, in.Now) {
		return time.Time{}
	}

	began := time.Now()
	goesOn := func(at time.Time) bool { return time.Since(began) < budget && !isOpen(in, at) }
	at := clock.firstOpening(in.Now, in.Session.Created, goesOn)
	if time.Since(began) >= budget {
		return time.Time{}
	}
	return at.UTC()
}

// AllowsAt reports whether a policy allows an input at another time, perhaps only after a sign-in at that time.
func (p *Program) AllowsAt(in Input, at time.Time) bool {
	in.Now = at
	allowed, _ := p.Allow(in) // false after an error
	return allowed || p.AllowsExtended(in, at)
}

// firstOpening returns the first time after now at which isClosed is false. Without one, it returns such a time
// between signedIn and now, or the zero time.
func (u clockUse) firstOpening(now, signedIn time.Time, isClosed func(time.Time) bool) time.Time {
	searched := now
	for _, start := range append([]time.Time{now}, u.moments...) {
		from := later(searched, start.Add(-precision))
		searched = later(searched, start.Add(openingSpan))
		if at := u.firstRefusal(from, searched, isClosed); !at.IsZero() {
			return at
		}
	}

	from := later(signedIn, now.Add(-openingSpan))
	if from.Before(now) && !isClosed(from) {
		return from
	}
	return u.firstRefusal(from, now, isClosed)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// explainHours adds an *endtext.ClosedError to a refusal by the rules, if another time or a grant would help.
func (s *Set) explainHours(refusal error, sess session.Session, service string, source netip.AddrPort) error {
	if !errors.Is(refusal, errDenied) && !errors.Is(refusal, errNoAccount) {
		return refusal
	}
	r, in := s.find(&sess, service, source)
	if !r.clock.readsNow {
		return refusal
	}

	var accounts []*Program
	for _, account := range r.accounts {
		accounts = append(accounts, account.program)
	}
	at := r.program.OpenAt(in, accounts, refusalBudget)
	grant, needsGrant := s.missingGrant(r, in, "")
	if at.IsZero() && !needsGrant {
		return refusal
	}

	closed := &endtext.ClosedError{Grant: grant}
	if at.After(in.Now) {
		closed.Opens = at
	}
	return fmt.Errorf("%w: %w", refusal, closed)
}
