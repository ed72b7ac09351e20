// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

var (
	errTimeOver     = session.Refuse(session.ReasonPolicy, session.ErrTimeOver)
	errSignInTooOld = fmt.Errorf("%w: %w", errTimeOver, session.ErrSignInTooOld)
	errEngineSilent = session.Refuse(session.ReasonPolicy, session.ErrEngineSilent)
)

// assessment finds the ends of a subject's connections and requests at one moment. It needs the lock of the watch.
type assessment struct {
	*Authorizer
	watch   *watch
	wall    time.Time
	now     session.Instant
	policy  *requestPolicy
	session session.Session
	held    *HeldGrants // see rulesForPerson
}

// assess locks the watch of a subject. The caller must read the session afterwards, and unlock the watch.
func (a *Authorizer) assess(of subject, id session.ID) *assessment {
	x := &assessment{Authorizer: a, watch: a.watches.lock(of, id, a.Clock.Coarse())}
	x.wall, x.now = readClocks(a.Clock)
	x.policy = a.requests.Load()
	return x
}

// readClocks reads both clocks at the same moment. If the thread loses its processor in between, deadlines would be
// late by as much, so it tries again.
func readClocks(clock session.Clock) (wall time.Time, boot session.Instant) {
	for range 3 {
		wall = clock.Wall()
		boot = clock.Boot()
		if clock.Wall().Sub(wall) < precision/2 {
			break
		}
	}
	return wall, boot
}

// Watch gives a new connection its deadline, and includes it in the reviews of Run. The connection must be in the
// table. The error session.ErrStale means that the proxy must authorize it again.
func (a *Authorizer) Watch(c *session.Connection) error {
	if !a.requests.Load().changesByItself(c.Service) {
		return nil
	}
	s, err := a.Table.ByID(c.Session())
	if err != nil {
		return session.ErrStale
	}

	x := a.assess(subjectOf(&s, c.Service), s.ID)
	defer x.watch.mu.Unlock()
	if x.session, err = a.Table.ByID(s.ID); err != nil || !x.hasPermits(c) {
		return session.ErrStale
	}

	end := x.endOfConnection(c)
	if end.Reached(x.now) {
		return session.ErrStale
	}
	for _, r := range x.openRequests() {
		if r.Upgrade && r.Source == c.Source {
			end = end.OrEarlier(x.endOfRequest(r))
		}
	}
	x.Agent.SetDeadline(c, end)
	return nil
}

// watchRequest is Watch for a request that policy has just allowed.
func (a *Authorizer) watchRequest(r *OpenRequest) {
	x := a.assess(r.subject(), session.ID{})
	defer x.watch.mu.Unlock()

	var err error
	if x.session, err = a.Table.ByKey(r.Key); err != nil {
		return // its connection ends
	}

	end := x.endOfRequest(r)
	a.watches.planLocked(x.watch, end.At, x.now)
	if r.Upgrade {
		x.limitConnectionOf(r, end)
	}
}

// unwatchUpgrade gives a connection its own deadline back. It goes on if the application has declined the upgrade.
func (a *Authorizer) unwatchUpgrade(r *OpenRequest) {
	x := a.assess(r.subject(), session.ID{})
	defer x.watch.mu.Unlock()
	x.limitConnectionOf(r, session.ConnectionEnd{})
}

// limitConnectionOf sets the deadline of a request's connection. If that is not registered yet, Watch will.
func (x *assessment) limitConnectionOf(r *OpenRequest, end session.ConnectionEnd) {
	conns, _ := x.listConnections()
	for _, c := range conns {
		if c.Source == r.Source {
			x.Agent.SetDeadline(c, x.endOfConnection(c).OrEarlier(end))
		}
	}
}

// enforce applies the rules and the engine's last answers to all that a subject has open, and plans the next review.
func (a *Authorizer) enforce(ctx context.Context, of subject, id session.ID) {
	x := a.assess(of, id)
	conns, requests := x.setDeadlines()
	x.watch.mu.Unlock()

	for r, why := range requests {
		a.endRequest(r, decisionOf(why), why)
	}
	for c, why := range conns {
		a.disallow(ctx, c, why)
	}
}

// setDeadlines returns the connections and requests that must end now, with the reasons.
func (x *assessment) setDeadlines() (map[*session.Connection]error, map[*OpenRequest]error) {
	x.watch.due.Store(int64(x.watch.nextTurn(x.now, reviewPeriod)))
	conns, requests := x.listOpen()

	ends := make(map[*session.Connection]session.ConnectionEnd, len(conns))
	bySource := make(map[netip.AddrPort]*session.Connection, len(conns))
	for _, c := range conns {
		ends[c] = x.endOfConnection(c)
		bySource[c.Source] = c
	}

	overRequests := map[*OpenRequest]error{}
	for _, r := range requests {
		end := x.endOfRequest(r)
		switch c := bySource[r.Source]; {
		case c != nil && r.Upgrade:
			ends[c] = ends[c].OrEarlier(end)
		case !end.Reached(x.now):
			x.watches.planLocked(x.watch, end.At, x.now)
		case c == nil || !ends[c].Reached(x.now): // otherwise the whole connection ends, and the client learns why
			overRequests[r] = end.Why
		}
	}

	overConns := map[*session.Connection]error{}
	for c, end := range ends {
		if end.Reached(x.now) && !c.End().Reached(x.now) {
			overConns[c] = end.Why
		} else {
			x.Agent.SetDeadline(c, end)
		}
	}

	x.tidy(len(conns)+len(requests) > 0)
	return overConns, overRequests
}

// listOpen reads the session, and returns its connections and requests that policy decides about.
func (x *assessment) listOpen() ([]*session.Connection, []*OpenRequest) {
	conns, live := x.listConnections()
	if !live {
		return nil, nil
	}
	return conns, x.openRequests()
}

func (x *assessment) listConnections() (_ []*session.Connection, live bool) {
	s, conns, err := x.Table.Get(x.watch.session.String())
	if err != nil || s.Ended != nil {
		successor, _ := x.Table.ByKey(x.watch.key) // Get finds out whether it lives
		s, conns, err = x.Table.Get(successor.ID.String())
	}
	if err != nil || s.Ended != nil {
		return nil, false
	}

	x.session = s
	x.watch.session = s.ID
	return slices.DeleteFunc(conns, func(c *session.Connection) bool { return c.Service != x.watch.service }), true
}

func (x *assessment) openRequests() []*OpenRequest {
	if !x.policy.checked[servicename.Key(x.watch.service)] {
		return nil
	}
	return x.open.of(x.watch.subject)
}

// tidy forgets what is no longer needed, and keeps the engine's turn planned.
func (x *assessment) tidy(inUse bool) {
	w := x.watch
	maps.DeleteFunc(w.forecasts, func(_ forecastKey, f *forecast) bool { return x.now.Sub(f.made) >= reviewPeriod })
	maps.DeleteFunc(w.permits, func(_ permitKey, p *permit) bool { return x.now.Sub(p.used) >= reviewPeriod })
	if !x.policy.engines.Has(w.service) {
		clear(w.permits)
		w.askAt = 0
	}
	if !x.policy.engines.PerRequest(w.service) {
		for _, r := range x.open.of(w.subject) {
			r.permit.Store(nil)
		}
	}

	if needed := inUse || len(w.permits) > 0; !needed || !x.policy.changesByItself(w.service) {
		x.watches.removeLocked(w)
	} else if !w.asking {
		x.watches.planLocked(w, w.askAt, x.now)
	}
}

func (x *assessment) endOfConnection(c *session.Connection) session.ConnectionEnd {
	live := liveConnection{x.session, c}
	key := forecastKey{source: c.Source.Addr(), accounts: strings.Join(c.Accounts, "\x00")}
	check := func(rules *Set) error { return x.recheckRules(rules, live) }

	// Further certificates are inputs, too, and the key does not have them.
	certificates := x.issued.validSince(c.Since, holderOf(x.session, c.Service), x.session.Key, c.Accounts)
	f := new(forecast)
	if len(certificates) == 0 {
		f = x.sharedForecast(key)
	}
	end := x.endByRules(f, check)

	for _, key := range permitsOf(x.policy.engines, c) {
		end = end.OrEarlier(x.endByEngine(key))
	}
	for _, certificate := range certificates {
		if certificate.key == x.session.Key {
			end = end.OrEarlier(x.endByEngine(permitKey{source: key.source, account: certificate.account}))
		}
	}
	return end
}

func (x *assessment) endOfRequest(r *OpenRequest) session.ConnectionEnd {
	end := x.endByRules(&r.forecast, func(rules *Set) error { return rules.checkRequest(r, &x.session) })

	q, err := x.policy.question(r, x.session)
	if err != nil {
		return session.ConnectionEnd{At: x.now, Why: noLonger(err)}
	}
	if q.Request != nil {
		end = end.OrEarlier(x.endByEngine(permitKey{request: r}))
	}
	return end
}

// instantOf converts a time of the wall clock. It returns zero for the zero time, and for one that no session reaches.
func (x *assessment) instantOf(at time.Time) session.Instant {
	left := at.Sub(x.wall)
	if at.IsZero() || left > session.MaxLifetime {
		return 0
	}
	return x.now.Add(max(left, 0))
}

// noLonger turns the refusal of a new connection into the reason why a live one ends.
func noLonger(err error) error {
	if session.ReasonOf(err) == session.ReasonStepUp {
		return err
	}
	return session.Refuse(session.ReasonPolicy, err)
}

// disallow ends a connection that policy no longer allows. With SetDeadline, it does not block: Cut waits for the
// privileged process, and that must not hold up the deadlines of others.
func (a *Authorizer) disallow(ctx context.Context, c *session.Connection, why error) {
	now := a.Clock.Boot()
	if c.Cause() != "" || c.End().Reached(now) {
		return // it is being cut, or stays in the table for a statement that may still run
	}

	attrs := []any{"session", c.Session(), "connection", c.ID, "service", c.Service, "error", why}
	if decision := decisionOf(why); decision != "" {
		attrs = append(attrs, "decision_id", decision)
	}
	a.Log.Warn("policy no longer allows a connection", attrs...)

	a.Agent.SetDeadline(c, session.ConnectionEnd{At: now, Why: why})
}
