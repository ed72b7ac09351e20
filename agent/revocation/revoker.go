// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package revocation ends sessions that somebody ordered to end: an operator (kill.go), a provider (revoker.go), or the
// configuration, when a provider is removed from it (provider.go). Package signals receives the orders of providers.
//
// An order counts on every node of the cluster, and also for sessions that are being created. Package terminator carries it out.
package revocation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// minRetention is how long a revocation is remembered at least. No sign-in takes longer.
const minRetention = 24 * time.Hour

// Cluster is what a Revoker needs of the cluster. It is nil on a node without a cluster.
type Cluster interface {
	// Raise ends the sessions below a cutoff on every node. It returns those that ended here.
	Raise(session.Cutoff) ([]session.Ending, error)
	// Reconsider makes all other nodes call ReconsiderHere. It returns the nodes that did not answer.
	Reconsider(ctx context.Context, who session.Match) (silent []string)
	// Mine reports whether a session began at this node.
	Mine(*session.Session) bool
}

// Config of a Revoker.
type Config struct {
	Table   *session.Table
	Clock   session.Clock
	Log     *slog.Logger
	Cluster Cluster
	// Retention returns how long a revocation must be remembered: longer than the lifetime of a session that is being created now.
	Retention func() time.Duration
	// AskProviders asks providers about the sessions that which selects, and returns their number.
	AskProviders func(ctx context.Context, which func(session.ID) bool) int
	// HasTokens reports whether this node can ask the provider about a session.
	HasTokens func(session.ID) bool
	// Review asks policy again about the connections of sessions.
	Review func(context.Context, ...session.ID)
	// Issuers returns the issuers of the configured providers, and how long after a provider's last answer its sessions end; zero:
	// they do not.
	Issuers func() map[string]time.Duration
	// Providers returns the providers of all nodes. Nil: all nodes have Issuers. ProvidersChanged is optional, too.
	Providers        func() Providers
	ProvidersChanged <-chan struct{}
}

// Revoker ends sessions by order of providers. It implements providerlogout.Revoker and signals.Sessions. Safe for concurrent use.
type Revoker struct{ Config }

// New returns a Revoker.
func New(c Config) *Revoker { return &Revoker{c} }

// Known reports whether a live session is part of a provider's session.
func (r *Revoker) Known(issuer, sid string) bool { return r.Table.HasSID(issuer, sid) }

// End ends all sessions that match, on every node, and refuses sessions of sign-ins that began before. It returns how many ended on
// this node. Without an error the order is durable.
func (r *Revoker) End(_ context.Context, who session.Match, end session.End) (int, error) {
	remember := max(r.Retention(), minRetention)
	if end.Reason == session.ReasonKilled {
		remember = max(remember, session.ReauthenticateFor)
	}
	return r.end(who, end, remember)
}

// EndFor is End, but remembers the order for a shorter time.
func (r *Revoker) EndFor(_ context.Context, who session.Match, end session.End, remember time.Duration) (int, error) {
	return r.end(who, end, remember)
}

func (r *Revoker) end(who session.Match, end session.End, remember time.Duration) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	return r.carryOut(who, session.Cutoff{Keep: remember, End: end})
}

// KilledLocally raises the cutoff of a "curfew kill --local" that ran at a time, so that it counts as other kills do.
// It leaves out a kill from before this boot, whose instant no clock has.
func (r *Revoker) KilledLocally(req api.KillRequest, by string, at time.Time) {
	before := r.Clock.Boot().Add(-max(time.Since(at), 0))
	if req.Session != "" || req.Empty() || at.IsZero() || before <= 0 {
		return
	}
	end := session.End{Reason: session.ReasonKilled, By: by, Message: req.Reason, At: at}
	if err := r.raise(r.cutoffs(usersOf(req), session.Cutoff{Before: session.OriginTime(before), End: end})...); err != nil {
		r.Log.Error("cutoff of a local kill not stored", "error", err)
	}
}

// unlessEnded returns err, but nil if it says that the session has ended already, or was unknown.
func unlessEnded(err error) error {
	var ended *session.EndedError
	if errors.As(err, &ended) || errors.Is(err, session.ErrNotFound) {
		return nil
	}
	return err
}

// EndUntilFresh is End. From then on, a user who matches gets a session only if the provider authenticated them after since. That is
// remembered for as long as possible, because a provider's single sign-on can last long.
func (r *Revoker) EndUntilFresh(_ context.Context, who session.Match, end session.End, since time.Time) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	if who.Issuer == "" || !who.ID.IsZero() || who.Unnamed {
		return 0, errors.New("a fresh sign-in can be asked of a user, or of a session, of a provider")
	}
	return r.carryOut(who, session.Cutoff{Keep: session.MaxLifetime, End: end, Fresh: session.FreshFrom(since)})
}

// matching returns the live sessions that match, and all others of the people whom a name means.
func (r *Revoker) matching(who session.Match) []session.Session {
	people, _ := r.Table.Resolve(who)
	return r.sessions(func(s *session.Session) bool { return who.Matches(s) || matchesAs(who, people, s) })
}

func (r *Revoker) sessions(match func(*session.Session) bool) (list []session.Session) {
	where := func(s session.Session, _ []*session.Connection) bool { return match(&s) }
	for _, e := range r.Table.Select(session.Selector{Where: where}, false) {
		list = append(list, e.Session)
	}
	return list
}

// Reconsider asks the provider, and policy, about the sessions that match, on every node. It returns how many began at this node.
func (r *Revoker) Reconsider(ctx context.Context, who session.Match) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	ids, err := r.ReconsiderHere(ctx, who)
	if r.Cluster != nil {
		if silent := r.Cluster.Reconsider(ctx, who); len(silent) > 0 {
			err = errors.Join(err, fmt.Errorf("nodes that do not answer: %v", silent))
		}
	}
	return len(ids), err
}

// ReconsiderHere asks the provider about the matching sessions that began at this node, because only this node has their tokens. It
// returns these. It asks policy about all connections that matching sessions have here.
func (r *Revoker) ReconsiderHere(ctx context.Context, who session.Match) (mine []session.ID, err error) {
	var all []session.ID
	for _, s := range r.matching(who) {
		if all = append(all, s.ID); r.beganHere(&s) {
			mine = append(mine, s.ID)
		}
	}
	err = r.endWithoutTokens(mine)
	r.AskProviders(ctx, func(id session.ID) bool { return slices.Contains(mine, id) })
	r.Review(ctx, all...)
	return mine, err
}

func (r *Revoker) beganHere(s *session.Session) bool {
	return r.Cluster == nil || r.Cluster.Mine(s)
}

// endWithoutTokens ends the sessions for which this node has no refresh token. Something about their users has changed, and the node
// cannot ask the provider what.
func (r *Revoker) endWithoutTokens(ids []session.ID) error {
	var errs []error
	for _, id := range ids {
		if r.HasTokens(id) {
			continue
		}
		_, err := r.Table.End(id, session.End{Reason: session.ReasonUnvalidated, Message: "its claims have changed, and the provider cannot be asked", At: r.Clock.Wall()})
		errs = append(errs, unlessEnded(err))
	}
	return errors.Join(errs...)
}
