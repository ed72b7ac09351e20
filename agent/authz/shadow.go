// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"log/slog"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// shadow returns an Authorizer without a policy that reads the sessions and certificates of a. It logs and counts
// nothing, and gives the ends of connections to setDeadline instead of carrying them out.
func (a *Authorizer) shadow(setDeadline func(*session.Connection, session.ConnectionEnd)) *Authorizer {
	b := NewAuthorizer(AuthorizerConfig{Table: a.Table, Clock: a.Clock, Log: slog.New(slog.DiscardHandler),
		Agent: shadowAgent{live: a.Agent, setDeadline: setDeadline}})
	b.issued = a.issued
	return b
}

type shadowAgent struct {
	NoAgent
	live        Agent
	setDeadline func(*session.Connection, session.ConnectionEnd)
}

func (s shadowAgent) Labels(connector string) (map[string]string, bool) {
	return s.live.Labels(connector)
}

func (s shadowAgent) SetDeadline(c *session.Connection, end session.ConnectionEnd) {
	s.setDeadline(c, end)
}

// decideBy gives a shadow its policy.
func (a *Authorizer) decideBy(p *requestPolicy) {
	a.requests.Store(p)
	a.rules.Store(p.rules)
	a.engines.Store(p.engines)
}

// copyOpen gives a shadow copies of the open requests of live, and of what engines have permitted.
func (a *Authorizer) copyOpen(live *Authorizer) {
	for _, r := range live.OpenRequests() {
		twin := &OpenRequest{Request: r.Request, Key: r.Key, Service: r.Service, Source: r.Source, Upgrade: r.Upgrade,
			End: func() {}}
		twin.ended.Store(r.ended.Load())
		live.watches.read(r.subject(), func(*watch) {
			if p := r.permit.Load(); p != nil {
				twin.permit.Store(new(*p))
			}
		})
		a.open.add(twin)
	}

	for of, id := range live.subjectsOf(live.liveConnections(session.Selector{All: true}), nil) {
		twin := a.watches.lock(of, id, a.Clock.Coarse())
		live.watches.read(of, func(w *watch) {
			for key, p := range w.permits {
				twin.permits[key] = new(*p)
			}
		})
		twin.mu.Unlock()
	}
}

// read calls use with the locked watch of a subject, if there is one.
func (ws *watches) read(of subject, use func(*watch)) {
	if w := ws.find(of); w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		use(w)
	}
}

// stoppedClock has a wall clock that stands at a time.
type stoppedClock struct {
	session.Clock
	wall time.Time
}

func (c stoppedClock) Wall() time.Time { return c.wall }
