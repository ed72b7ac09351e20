// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// Providers knows the providers of all nodes. Origin is the ID of the node where a session began.
type Providers interface {
	// Timeout returns how long after the provider's last answer a session ends; zero: it does not.
	Timeout(origin, issuer string) time.Duration
	// Timeouts returns all values of Timeout.
	Timeouts() []time.Duration
	// Retired reports whether origin is no longer a member, and no member has the issuer.
	Retired(origin, issuer string) bool
}

// EndOfProvider is EndOrphaned for the sessions of one issuer.
func (r *Revoker) EndOfProvider(issuer string, ids []session.ID, end session.End) {
	r.endOrphaned(append(ids, r.orphaned(func(s *session.Session) bool { return s.Identity.Issuer == issuer })...), end)
}

// EndOrphaned ends the given sessions, and those whose provider was removed from the configuration.
func (r *Revoker) EndOrphaned(ids []session.ID, end session.End) {
	r.endOrphaned(append(ids, r.orphaned(func(*session.Session) bool { return true })...), end)
}

// orphaned returns the sessions whose users signed in at an issuer that no configured provider has. It leaves out
// those that began at another member, whose configuration decides about them.
func (r *Revoker) orphaned(which func(*session.Session) bool) []session.ID {
	return r.orphanedWith(r.Issuers(), which)
}

// Orphans returns the sessions that EndOfProvider would add to its IDs, if Config.Issuers returned issuers.
func (r *Revoker) Orphans(issuer string, issuers map[string]time.Duration) []session.ID {
	return r.orphanedWith(issuers, func(s *session.Session) bool { return s.Identity.Issuer == issuer })
}

func (r *Revoker) orphanedWith(issuers map[string]time.Duration, which func(*session.Session) bool) (list []session.ID) {
	all := r.Providers()
	for _, s := range r.sessions(func(s *session.Session) bool {
		_, configured := issuers[s.Identity.Issuer]
		return (s.Method == session.MethodBrowser || s.Method == session.MethodDevice) && !configured && which(s) &&
			(r.beganHere(s) || all.Retired(s.Origin.Node, s.Identity.Issuer))
	}) {
		list = append(list, s.ID)
	}
	return list
}

func (r *Revoker) endOrphaned(ids []session.ID, end session.End) {
	if len(ids) == 0 {
		return
	}
	if _, err := r.signal(context.Background(), kill.Request{Sessions: ids, End: end, Proof: kill.None}); err != nil {
		r.Log.Error("sessions of a removed provider not ended", "error", err)
	}
}

// The node at which a user signed in asks the provider about the session. That node can be gone, or have lost the
// tokens in a reboot. So each node without the tokens ends the session when the provider's last answer is too old. It
// waits a little longer than the node that asks. A node that is cut off only suspends the session.

// overdueChecks is how often Run looks for such sessions within the time that they have.
const overdueChecks = 20

// lastAttempt is how long a node with the tokens of such a session has to ask the provider, for example after a restart.
const lastAttempt = 30 * time.Second

// Run ends sessions about which no provider was asked for too long, until ctx is done.
func (r *Revoker) Run(ctx context.Context) error {
	var retryLog throttle.Log
	var since map[session.ID]session.Instant // when each overdue session was first found
	known := limits{}
	for r.awaitCheck(ctx) {
		now, before := r.Clock.Boot(), since
		since = map[session.ID]session.Instant{}
		for _, s := range r.overdue(now, known) {
			since[s.ID] = cmp.Or(before[s.ID], now)
			if r.HasTokens(s.ID) && now.Sub(since[s.ID]) < lastAttempt {
				continue
			}
			end := session.End{Reason: session.ReasonUnvalidated, By: s.Identity.Issuer,
				Message: "no node checked it with the provider", At: r.Clock.Wall()}
			longest := known[signInPlace{s.Origin.Node, s.Identity.Issuer}].longest()
			if err := r.Table.Overdue(s.ID, longest, end); err != nil {
				retryLog.Error(r.Log, "session not ended, although its revalidation is overdue",
					"session", s.ID, "error", err)
			}
		}
	}
	return nil
}

// awaitCheck waits until the next look is due. It returns false when ctx is done.
func (r *Revoker) awaitCheck(ctx context.Context) bool {
	for began := time.Now(); ; {
		shortest := overdueChecks * time.Minute
		for _, limit := range r.Providers().Timeouts() {
			if limit > 0 {
				shortest = min(shortest, limit)
			}
		}
		select {
		case <-ctx.Done():
			return false
		case <-r.ProvidersChanged:
		case <-time.After(max(shortest/overdueChecks, time.Second) - time.Since(began)):
			return true
		}
	}
}

// limits has the timeouts of live sessions. A new timeout counts from when this node first saw it: the node with the
// tokens needs that long to ask about all its sessions.
type limits map[signInPlace]limit

type signInPlace struct{ origin, issuer string }

type limit struct {
	timeout time.Duration
	since   session.Instant
}

// longest returns the greatest age of a confirmation.
func (l limit) longest() time.Duration { return l.timeout + l.timeout/overdueChecks }

// overdue returns the live sessions whose provider's last answer is older than it may be. It updates known, and
// lifts the suspensions that a changed timeout no longer calls for.
func (r *Revoker) overdue(now session.Instant, known limits) []session.Session {
	all, before := r.Providers(), maps.Clone(known)
	clear(known)
	if len(all.Timeouts()) == 0 && !r.Table.HasOverdue() {
		return nil // without a look at all sessions
	}
	return r.sessions(func(s *session.Session) bool {
		if s.Validated == 0 {
			return false
		}
		place := signInPlace{s.Origin.Node, s.Identity.Issuer}
		l, found := known[place]
		if !found {
			l, found = before[place]
			timeout := all.Timeout(place.origin, place.issuer)
			if found && timeout != l.timeout {
				l.since = now
			}
			l.timeout = timeout
			known[place] = l
		}
		at, ok := r.Table.ConfirmedAt(s)
		if l.since != 0 {
			at = max(at, l.since)
		}
		late := ok && l.timeout > 0 && now.Sub(at) > l.longest()
		if !late && s.OverdueAfter != 0 {
			r.Table.NotOverdue(s.ID)
		}
		return late
	})
}
