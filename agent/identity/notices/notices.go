// SPDX-License-Identifier: Apache-2.0

// Package notices tells a web application's pages why an administrator closed a connection or revoked a grant while the
// session is still active. A browser wouldn't otherwise show either event.
package notices

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// lifetime is how long a node remembers an ended connection.
	lifetime = 10 * time.Minute
	// maxEnds limits how many it remembers.
	maxEnds = 4096
)

// Behind a load balancer, a page can ask another node than the one that had the connection.
var tellEnd = fanout.Question[end, fanout.Nothing]{Topic: "connection-end", Timeout: time.Second}

// pages identifies the pages of one session at one service.
type pages struct {
	Session session.ID `json:"session"`
	Service string     `json:"service"`
}

type end struct {
	Of   pages  `json:"of"`
	Text string `json:"text"`

	at time.Time
}

// Board has the connections that administrators have ended lately. The zero value is ready. It is safe for concurrent
// use.
type Board struct {
	mu   sync.Mutex
	ends map[pages]end
}

// NoteCut takes the end of a connection, and passes it on to the other nodes. It doesn't block.
func (b *Board) NoteCut(f *fanout.Fanout, c *session.Connection, why error) {
	if session.ReasonOf(why) != session.ReasonConnectionKilled {
		return
	}

	e := end{Of: pages{c.Session(), c.Service}, Text: endtext.Of(c.Service, session.ReasonOf(why), why).Message}
	b.add(e)
	go func() {
		for range tellEnd.Ask(context.Background(), f, f.Members.Others(), e) { // a node that misses it shows no reason
		}
	}()
}

// AnswerMembers lets the other nodes pass on their ends.
func (b *Board) AnswerMembers(f *fanout.Fanout) {
	tellEnd.Handle(f, func(_ context.Context, _ roster.ID, e end) (fanout.Nothing, error) {
		const maxText = 2 << 10
		if len(e.Text)+len(e.Of.Service) > maxText {
			return fanout.Nothing{}, errors.New("the text is too long")
		}
		b.add(e)
		return fanout.Nothing{}, nil
	})
}

func (b *Board) add(e end) {
	b.mu.Lock()
	defer b.mu.Unlock()

	e.at = time.Now()
	maps.DeleteFunc(b.ends, func(_ pages, old end) bool { return e.at.Sub(old.at) > lifetime })
	if b.ends == nil {
		b.ends = map[pages]end{}
	}
	if len(b.ends) < maxEnds {
		b.ends[e.Of] = e
	}
}

// Latest returns the newest notice for a session at a service, or nil. Grants are those of the user that the service's
// rules read, and now is their clock.
func (b *Board) Latest(id session.ID, service string, grants []session.TimedGrant, now time.Time) (latest *api.Notice) {
	b.mu.Lock()
	e, found := b.ends[pages{id, service}]
	b.mu.Unlock()
	if age := time.Since(e.at); found && age <= lifetime {
		latest = &api.Notice{Text: e.Text, Age: api.Seconds(age)}
	}

	for _, g := range grants {
		stillHeld := slices.ContainsFunc(grants, func(other session.TimedGrant) bool {
			return other.Name == g.Name && other.HoldsAt(now)
		})
		if g.Revoked == nil || stillHeld {
			continue
		}

		notice := &api.Notice{Text: "your grant " + g.Name + " was revoked", Grant: g.Name,
			Age: api.Seconds(max(0, now.Sub(g.Revoked.At)))}
		if g.Revoked.Message != "" {
			notice.Text += ": " + g.Revoked.Message
		}
		if latest == nil || notice.Age < latest.Age {
			latest = notice
		}
	}
	return latest
}
