// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package revocation turns messages from providers into termination requests (revoker.go), and terminates sessions
// whose provider is unreachable or was removed (provider.go). Package signals receives the providers' messages.
//
// Package kill carries out the requests on every node, including for sessions that are still being created.
package revocation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Cluster is what a Revoker needs of the cluster. It is nil on a node without a cluster.
type Cluster interface {
	// Reconsider makes all other nodes call ReconsiderHere. It returns the nodes that did not answer.
	Reconsider(ctx context.Context, who session.Recheck) (silent []string)
	// Mine reports whether a session began at this node.
	Mine(*session.Session) bool
}

// Config of a Revoker.
type Config struct {
	Table   *session.Table
	Clock   session.Clock
	Log     *slog.Logger
	Cluster Cluster
	// AskProviders asks providers about the sessions that which selects, and returns their number.
	AskProviders func(ctx context.Context, which func(session.ID) bool) int
	// HasTokens reports whether this node can ask the provider about a session.
	HasTokens func(session.ID) bool
	// Review asks policy again about the connections of sessions.
	Review func(context.Context, ...session.ID)
	// Issuers returns the issuers of the configured providers, and how long after a provider's last answer its sessions end; zero:
	// they do not.
	Issuers func() map[string]time.Duration
	// Providers returns the providers of all nodes. ProvidersChanged gets a value when they may have changed.
	Providers        func() Providers
	ProvidersChanged <-chan struct{}
	// Orders carries out, proves and records the orders.
	Orders *kill.Executor
}

// Revoker ends sessions by order of providers. It implements providerlogout.Revoker and signals.Sessions. Safe for concurrent use.
type Revoker struct{ Config }

// New returns a Revoker.
func New(c Config) *Revoker {
	return &Revoker{c}
}

// signal carries out the order of a provider, and returns how many sessions it has ended here.
func (r *Revoker) signal(ctx context.Context, o kill.Request) (int, error) {
	o.Kind = kill.Signal
	res := r.Orders.Do(ctx, o)
	return res.EndedHere, res.Err
}

// Known reports whether a live session is part of a provider's session.
func (r *Revoker) Known(issuer, sid string) bool { return r.Table.HasSID(issuer, sid) }

// End ends all sessions that match, on every node, and refuses sessions of sign-ins that began before. It returns how many ended on
// this node. Without an error the order is durable.
func (r *Revoker) End(ctx context.Context, who session.Match, end session.End) (int, error) {
	return r.signal(ctx, kill.Request{Who: []session.Match{who}, End: end, Proof: kill.Later})
}

// EndFor is End for a session that this node does not know. It remembers the order for a shorter time. Strangers can
// name such sessions, so it asks no other node for a proof.
func (r *Revoker) EndFor(ctx context.Context, who session.Match, end session.End, remember time.Duration) (int, error) {
	return r.signal(ctx, kill.Request{Who: []session.Match{who}, End: end, Keep: remember, Proof: kill.None})
}

// KilledLocally raises the cutoff of a "curfew kill --local" that ran at a time, so that it counts as other kills do.
// It leaves out a kill from before this boot, whose instant no clock has.
func (r *Revoker) KilledLocally(req api.KillRequest, by string, at time.Time) {
	if err := r.Orders.KilledLocally(req, by, at); err != nil {
		r.Log.Error("cutoff of a local kill not stored", "error", err)
	}
}

// EndUntilFresh is End. From then on, a user who matches gets a session only if the provider authenticated them after since. That is
// remembered for as long as possible, because a provider's single sign-on can last long.
func (r *Revoker) EndUntilFresh(ctx context.Context, who session.Match, end session.End, since time.Time) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	if who.Issuer == "" || !who.ID.IsZero() || who.Unnamed {
		return 0, errors.New("a fresh sign-in can only be required for a provider's user or session")
	}
	return r.signal(ctx, kill.Request{Who: []session.Match{who}, End: end, FreshSince: &since, Proof: kill.Later})
}

func (r *Revoker) sessions(match func(*session.Session) bool) (list []session.Session) {
	where := func(s session.Session, _ []*session.Connection) bool { return match(&s) }
	for _, e := range r.Table.Select(session.Selector{Where: where}, false) {
		list = append(list, e.Session)
	}
	return list
}

// Reconsider asks the provider, and policy, about the sessions that match, on every node. It returns their number,
// wherever they began.
func (r *Revoker) Reconsider(ctx context.Context, who session.Recheck) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	ids, err := r.ReconsiderHere(ctx, who)
	if r.Cluster != nil {
		if silent := r.Cluster.Reconsider(ctx, who); len(silent) > 0 {
			err = errors.Join(err, fmt.Errorf("unreachable nodes: %v", silent))
		}
	}
	return len(ids), err
}

// ReconsiderHere asks the provider about the matching sessions that began at this node, because only this node has their tokens.
// It asks policy about all connections that matching sessions have here, and returns all matching sessions.
func (r *Revoker) ReconsiderHere(ctx context.Context, who session.Recheck) (all []session.ID, err error) {
	var mine []session.ID
	for _, s := range r.sessions(r.Orders.Matcher(who.Match)) {
		if all = append(all, s.ID); r.beganHere(&s) {
			mine = append(mine, s.ID)
		}
	}
	if !who.Harmless {
		err = r.endWithoutTokens(ctx, mine)
	}
	r.AskProviders(ctx, func(id session.ID) bool { return slices.Contains(mine, id) })
	r.Review(ctx, all...)
	return all, err
}

func (r *Revoker) beganHere(s *session.Session) bool {
	return r.Cluster == nil || r.Cluster.Mine(s)
}

// endWithoutTokens ends the sessions for which this node has no refresh token. Something about their users has changed, and the node
// cannot ask the provider what.
func (r *Revoker) endWithoutTokens(ctx context.Context, ids []session.ID) error {
	end := session.End{Reason: session.ReasonUnvalidated,
		Message: "its claims changed, and the provider can't be queried"}
	_, err := r.endSessions(ctx, slices.DeleteFunc(slices.Clone(ids), r.HasTokens), end)
	return err
}

func (r *Revoker) endSessions(ctx context.Context, ids []session.ID, end session.End) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	return r.signal(ctx, kill.Request{Sessions: ids, End: end, Proof: kill.Later})
}
