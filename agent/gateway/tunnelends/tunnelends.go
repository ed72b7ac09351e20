// SPDX-License-Identifier: Apache-2.0

// Package tunnelends remembers why this node closed or refused tunnels, so that their clients can ask. A TLS alert
// carries little information, and a tunnel that's closed in the middle of a transfer only gets a reset. The package
// doesn't close anything itself.
package tunnelends

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// generation is how many ends a node remembers at least. It remembers at most twice as many.
	generation = 4096
	// askTimeout limits the wait for the other nodes.
	askTimeout = time.Second
	// asksPerSecond limits the questions to the other nodes for one person.
	asksPerSecond = 8
)

var askWhy = fanout.Question[api.TunnelEndRequest, api.TunnelEnd]{Topic: "tunnel-end", Timeout: askTimeout}

// Log has the last ends. The zero value is ready. It is safe for concurrent use.
type Log struct {
	mu            sync.Mutex
	recent, older map[session.TunnelID]*end // when recent is full, it replaces older
	asks          map[person]int            // in the second that began at asksSince
	asksSince     time.Time
}

type end struct {
	service string
	why     error
}

type person struct{ issuer, subject string }

// Note must be called before the client can see the end. It ignores a connection that is no tunnel.
func (l *Log) Note(tunnel session.TunnelID, service string, why error) {
	if tunnel == 0 {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent == nil || len(l.recent) >= generation {
		l.older = l.recent
		l.recent = map[session.TunnelID]*end{}
	}
	l.recent[tunnel] = &end{service, why}
}

// Explain returns the text for a user's tunnel, or nil if it is unknown.
func (l *Log) Explain(ctx context.Context, f *fanout.Fanout, user session.Identity, r api.TunnelEndRequest) *api.Error {
	if text := l.find(r.Tunnel); text != nil || !r.AllNodes || !l.mayAsk(person{user.Issuer, user.Subject}) {
		return text
	}

	for reply := range askWhy.Ask(ctx, f, f.Members.Others(), r) {
		if reply.Answer.Why != nil {
			return reply.Answer.Why
		}
	}
	return nil
}

// AnswerMembers lets the other members ask on behalf of their clients.
func (l *Log) AnswerMembers(f *fanout.Fanout) {
	askWhy.Handle(f, func(_ context.Context, _ roster.ID, r api.TunnelEndRequest) (api.TunnelEnd, error) {
		return api.TunnelEnd{Why: l.find(r.Tunnel)}, nil
	})
}

func (l *Log) find(tunnel session.TunnelID) *api.Error {
	l.mu.Lock()
	e := cmp.Or(l.recent[tunnel], l.older[tunnel])
	l.mu.Unlock()

	if e == nil {
		return nil
	}
	return endtext.Of(e.service, session.ReasonOf(e.why), e.why).APIError()
}

func (l *Log) mayAsk(who person) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if time.Since(l.asksSince) >= time.Second {
		l.asks = map[person]int{}
		l.asksSince = time.Now()
	}
	l.asks[who]++
	return l.asks[who] <= asksPerSecond
}
