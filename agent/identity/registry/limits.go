// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// keptPerSession limits the ended sessions of a user, as a multiple of Settings.MaxPerUser. They stay in the table
	// for a day after their deadlines. A small MaxPerUser still allows minKept.
	keptPerSession = 50
	minKept        = 10_000
	// maxRenewals is how often a session can be renewed in a minute.
	maxRenewals = 120
	// adminSessions is how many sessions an administrator can have, whatever the limits are.
	adminSessions = 10
)

// places counts the sessions that are being created, so that simultaneous sign-ins cannot pass a limit together.
type places struct {
	mu     sync.Mutex
	all    int
	byUser map[[2]string]int
}

// takePlace returns session.ErrTooMany if a limit refuses a new session. Otherwise the caller must call release after
// Table.Create.
func (r *Registry) takePlace(s *session.Session, limits Settings) (release func(), err error) {
	p, user := &r.places, [2]string{s.Identity.Issuer, s.Identity.Subject}
	p.mu.Lock()
	defer p.mu.Unlock()
	live, kept := r.Table.CountOf(user[0], user[1])
	perUser := limits.MaxPerUser > 0 && s.Method != session.MethodControl
	old, _ := r.Table.ByID(s.Supersedes) // empty for a first sign-in
	switch {
	case !old.ID.IsZero() && r.Clock.Wall().Sub(old.Created) >= time.Minute: // one job must not stop the others
		return func() {}, nil
	case perUser && kept >= max(keptPerSession*limits.MaxPerUser, minKept):
		return nil, fmt.Errorf("%w sign-ins: this user recently had %d sessions", session.ErrTooMany, kept)
	case !s.Supersedes.IsZero():
		return func() {}, nil
	case perUser && live+p.byUser[user] >= limits.MaxPerUser:
		return nil, fmt.Errorf("%w sessions: the limit per user is %d", session.ErrTooMany, limits.MaxPerUser)
	case limits.Max > 0 && r.Table.Count()+p.all >= limits.Max:
		return nil, fmt.Errorf("%w sessions: the limit is %d", session.ErrTooMany, limits.Max)
	}
	p.addLocked(user, 1)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.addLocked(user, -1)
	}, nil
}

func (p *places) addLocked(user [2]string, n int) {
	if p.byUser == nil {
		p.byUser = map[[2]string]int{}
	}
	p.all += n
	p.byUser[user] += n
	if p.byUser[user] == 0 {
		delete(p.byUser, user)
	}
}

// createWithinLimits is Table.Create. An administrator passes the limits, and then loses the least used of many sessions.
func (r *Registry) createWithinLimits(s session.Session, lifetime time.Duration, from netip.Addr) (session.Session, error) {
	if r.renewsTooOften(s.Supersedes) {
		return session.Session{}, &api.Error{Code: api.CodeTooMany,
			Hint:    "it's still active; renew it when it's about to expire",
			Message: fmt.Sprintf("this session was renewed %d times within a minute", maxRenewals)}
	}
	if err := r.refuseTooLarge(&s); err != nil {
		return session.Session{}, err
	}
	release, err := r.takePlace(&s, r.Settings())
	if err == nil {
		defer release()
		return r.Table.Create(s, lifetime)
	}
	s.Created = r.Clock.Wall() // for the rules about roles
	s.Deadline = s.Created.Add(lifetime)
	person := s.Method == session.MethodBrowser || s.Method == session.MethodDevice
	if !person || !r.Policy.IsAdmin(s, netip.AddrPortFrom(from, 0)) {
		return session.Session{}, fmt.Errorf("create session: %w", err)
	}
	s, err = r.Table.Create(s, lifetime)
	if own := r.Table.SessionsOf(s.Identity.Issuer, s.Identity.Subject); len(own) > adminSessions && s.Supersedes.IsZero() {
		unused := slices.MinFunc(own, func(a, b session.Session) int { return cmp.Compare(a.LastActive, b.LastActive) })
		_, _ = r.Table.End(unused.ID, session.End{Reason: session.ReasonSuperseded}) // the new session is good anyway
	}
	return s, err
}

func (r *Registry) renewsTooOften(id session.ID) bool {
	_, earlier := r.Table.Aliases(id, maxRenewals)
	if len(earlier) < maxRenewals {
		return false
	}
	first, _ := r.Table.ByID(earlier[maxRenewals-1]) // the error says that it has ended
	return r.Clock.Wall().Sub(first.Created).Abs() < time.Minute
}
