// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// reviewsAtOnce limits the requests to policy engines about live connections. It is lower than an engine's own limit, so
// that there is room for new connections.
const reviewsAtOnce = 32

// refusalsLogged is how many refused requests are logged in a second.
const refusalsLogged = 20

// AuthorizerConfig of an Authorizer.
type AuthorizerConfig struct {
	Table *session.Table
	Clock session.Clock
	Log   *slog.Logger
	// Count counts the answers of policy engines. It must not block.
	Count func(service, outcome string)
	// Cut ends a connection of a session that goes on, and tells the client why.
	Cut func(ctx context.Context, c *session.Connection, why error)
	// Labels returns those of a connector, if this node knows it. It may be nil without rules for connectors.
	Labels func(connector string) (labels map[string]string, known bool)
}

// Policy has the rules of the services, and their policy engines.
type Policy struct {
	Rules   map[string]Rule // by service
	Admins  []AdminRule
	Engines []opa.Config
	Node    string // the name of this node, for rules and engines
	// Web has the services whose requests go through BeginRequest. Only their rules can see requests.
	Web map[string]bool
}

// Authorizer decides which connections may begin, and which may go on after something has changed. It is safe
// for concurrent use. Prepare must be called first.
type Authorizer struct {
	AuthorizerConfig
	rules   atomic.Pointer[Set]
	admins  atomic.Pointer[[]adminRule]
	engines atomic.Pointer[opa.Engines]
	changes changes
	issued  issued

	requests   atomic.Pointer[requestPolicy]
	open       openRequests
	refusalLog *rate.Limiter

	wake chan struct{} // has room for one: due has sessions
	mu   sync.Mutex
	due  map[session.ID]bool // sessions whose connections have to be reviewed
}

// NewAuthorizer returns an Authorizer.
func NewAuthorizer(c AuthorizerConfig) *Authorizer {
	return &Authorizer{AuthorizerConfig: c, wake: make(chan struct{}, 1), due: map[session.ID]bool{},
		refusalLog: rate.NewLimiter(refusalsLogged, refusalsLogged)}
}

// Prepare checks a policy, and returns a function that puts it into use. ReviewAll then applies it to live connections.
func (a *Authorizer) Prepare(p Policy) (use func(), err error) {
	rules, err := newSet(p.Rules, p.Web, a.Clock.Wall)
	if err != nil {
		return nil, err
	}
	rules.node, rules.labels = p.Node, a.Labels
	admins, err := compileAdmins(p.Admins)
	if err != nil {
		return nil, err
	}
	engines, err := opa.New(p.Engines, p.Node, a.Clock, a.Count)
	if err != nil {
		return nil, err
	}
	engines.Labels = a.Labels
	return func() {
		a.requests.Store(newRequestPolicy(rules, engines, a.requests.Load())) // first: rules may rely on it
		a.rules.Store(rules)
		a.admins.Store(&admins)
		if old := a.engines.Swap(engines); old != nil {
			old.CloseIdle()
		}
		a.changes.note(a.Clock.Boot()) // connections that are being set up must not get in by the old policy
	}, nil
}

// Authorize implements proxy.Policy. It checks the rules first. Then it asks the engine of the service, within the timeout
// of the engine.
func (a *Authorizer) Authorize(s session.Session, service string, source netip.AddrPort) (decision string, err error) {
	if err := a.CheckRules(s, service, source); err != nil {
		return "", err
	}
	return a.engines.Load().Ask(opa.Question{Session: s, Service: service, Source: source})
}

// CheckRules is Authorize without the policy engines. It does not wait.
func (a *Authorizer) CheckRules(s session.Session, service string, source netip.AddrPort) error {
	return a.rules.Load().Authorize(s, service, source)
}

// Roles returns what the user of a session may administer from an address.
func (a *Authorizer) Roles(s session.Session, source netip.AddrPort) []string {
	in := Input{Session: &s, Node: a.rules.Load().node, Source: source.Addr(), Now: a.Clock.Wall()}
	return rolesOf(*a.admins.Load(), in)
}

// Stale reports whether policy or the session has changed since the proxy began to authorize a connection. If so, the proxy must
// authorize it again.
func (a *Authorizer) Stale(c *session.Connection) bool { return a.changes.since(c.Session(), c.Since) }

// CloseIdle closes unused connections to policy engines.
func (a *Authorizer) CloseIdle() { a.engines.Load().CloseIdle() }

// ReviewSoon makes Run review the connections of a session. Those that are being set up are Stale at once. It does not
// block.
func (a *Authorizer) ReviewSoon(id session.ID) {
	a.changes.note(a.Clock.Boot(), id)
	a.mu.Lock()
	a.due[id] = true
	a.mu.Unlock()
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Run reviews the connections of the sessions from ReviewSoon, until ctx is done.
func (a *Authorizer) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-a.wake:
		}
		a.mu.Lock()
		due := a.due
		a.due = map[session.ID]bool{}
		a.mu.Unlock()
		a.Review(ctx, slices.Collect(maps.Keys(due))...)
	}
}

// ReviewAll asks policy about every live connection and open request, and ends those that it no longer allows.
func (a *Authorizer) ReviewAll(ctx context.Context) {
	a.changes.note(a.Clock.Boot())
	askEngines := a.reviewRequests(nil)
	a.review(ctx, a.liveConnections(session.Selector{All: true}))
	askEngines(ctx)
}

// ReviewConnectors ends the connections of the connectors that this node no longer knows. It asks no policy engine.
func (a *Authorizer) ReviewConnectors(ctx context.Context) {
	a.changes.note(a.Clock.Boot())
	for _, c := range a.liveConnections(session.Selector{All: true}) {
		name := servicename.Host(c.Service)
		if _, known := a.Labels(name); name != "" && !known {
			a.Cut(ctx, c.Connection, session.Refuse(session.ReasonConnectorRemoved, nil))
		}
	}
}

// Review is ReviewAll for the connections of some sessions, and for those that can have used their certificates.
func (a *Authorizer) Review(ctx context.Context, ids ...session.ID) {
	if len(ids) == 0 {
		return
	}
	a.changes.note(a.Clock.Boot(), ids...)
	var list []liveConnection
	keys := map[session.Key]bool{}
	for _, id := range ids {
		list = append(list, a.liveConnections(session.Selector{ID: id.String()})...)
		if s, err := a.Table.ByID(id); err == nil {
			keys[s.Key] = true
		}
	}
	askEngines := a.reviewRequests(keys)
	a.review(ctx, append(list, a.carriers(keys)...))
	askEngines(ctx)
}

// liveConnection is a connection with its session.
type liveConnection struct {
	session session.Session
	*session.Connection
}

func (a *Authorizer) liveConnections(sel session.Selector) (list []liveConnection) {
	for _, e := range a.Table.Select(sel, false) {
		for _, c := range e.Conns {
			list = append(list, liveConnection{e.Session, c})
		}
	}
	return list
}

// review asks the rules about all connections before it asks the engines, so that a slow engine delays no decision of the rules.
func (a *Authorizer) review(ctx context.Context, list []liveConnection) {
	round := a.engines.Load().Round()
	var undecided []liveConnection
	for _, c := range list {
		if err := a.recheckRules(c); err != nil {
			a.disallow(ctx, c, "", err)
		} else if round.Has(c.Service) {
			undecided = append(undecided, c)
		}
	}
	var group errgroup.Group
	group.SetLimit(reviewsAtOnce)
	for _, c := range undecided {
		group.Go(func() error {
			decision, err := a.askAgain(ctx, round, c)
			if err != nil && ctx.Err() == nil { // when ctx is done, the error says nothing about the connection
				a.disallow(ctx, c, decision, err)
			}
			return nil
		})
	}
	_ = group.Wait() // no function returns an error
}

func (a *Authorizer) recheckRules(c liveConnection) error {
	if err := a.rules.Load().Reauthorize(c.session, c.Service, c.Source); err != nil {
		return err
	}
	held := a.heldBy(c, a.lostByRules)
	if len(held) == 0 {
		return nil
	}
	return checkHeld(held, a.AccountsByRules(c.session, c.Service, c.Source))
}

// askAgain asks the engine about each account of a connection, or about the connection if it has none. An account that
// only the engine shows to be lost for another session is held against the rules, too.
func (a *Authorizer) askAgain(ctx context.Context, round *opa.Round, c liveConnection) (decision string, err error) {
	q := opa.Question{Session: c.session, Service: c.Service, Source: c.Source}
	held := a.heldBy(c, func(service string, other certificate) bool {
		s, err := a.Table.ByKey(other.key)
		if err != nil {
			return false // as in lostByRules
		}
		_, err = round.Ask(ctx, other.question(s, service))
		return err != nil || a.lostByRules(service, other)
	})
	if len(held) == 0 {
		return round.Ask(ctx, q)
	}
	if err := checkHeld(held, a.AccountsByRules(c.session, c.Service, c.Source)); err != nil {
		return "", err
	}
	for _, q.Account = range held {
		if decision, err = round.Ask(ctx, q); err != nil {
			return decision, fmt.Errorf("%w: %s: %w", session.ErrAccountLost, q.Account, err)
		}
	}
	return decision, nil
}

// disallow ends a connection that policy no longer allows.
func (a *Authorizer) disallow(ctx context.Context, c liveConnection, decision string, err error) {
	attrs := []any{"session", c.session.ID, "connection", c.ID, "service", c.Service, "error", err}
	if decision != "" {
		attrs = append(attrs, "decision_id", decision)
	}
	a.Log.Warn("policy no longer allows a connection", attrs...)
	if session.ReasonOf(err) != session.ReasonStepUp {
		err = session.Refuse(session.ReasonPolicy, err)
	}
	a.Cut(ctx, c.Connection, err)
}
