// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	findTimeout  = time.Second
	findPerSec   = 20
	findBurst    = 40
	findMissAge  = time.Second // until the nodes are asked again for an unknown key
	findMissSize = 4096
)

// finds limits the requests to other nodes that unauthenticated clients can cause.
type finds struct {
	running singleflight.Group // by key
	limit   *rate.Limiter

	mu     sync.Mutex
	missed map[session.Key]session.Instant // unknown keys
}

func newFinds() *finds {
	return &finds{limit: rate.NewLimiter(findPerSec, findBurst), missed: map[session.Key]session.Instant{}}
}

// Find asks all live members for the session with a client key, and adds it to the table. It reports whether the table has such a
// session now, live or ended. It takes at most a second.
func (e *Engine) Find(key session.Key) bool {
	found, _, _ := e.finds.running.Do(string(key[:]), func() (any, error) {
		if !e.finds.allow(key, e.cfg.Clock.Boot()) {
			e.cfg.Counts.Inc(CountFindsLimited)
			return false, nil
		}
		found := e.ask(key)
		if !found {
			e.finds.miss(key, e.cfg.Clock.Boot())
		}
		return found, nil
	})
	return found.(bool)
}

func (s *finds) allow(key session.Key, now session.Instant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, missed := s.missed[key]
	return !(missed && now.Sub(at) < findMissAge) && s.limit.Allow()
}

// miss notes that no node knows a key.
func (s *finds) miss(key session.Key, now session.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.missed) >= findMissSize {
		clear(s.missed)
	}
	s.missed[key] = now
}

// ask asks all nodes for a key, and reports whether one of them knows it.
func (e *Engine) ask(key session.Key) bool {
	e.cfg.Counts.Inc(CountFinds)
	ctx, cancel := context.WithTimeout(e.lifetime, findTimeout)
	defer cancel()
	live := e.livePeers()
	answers := make(chan bool, len(live))
	for _, p := range live {
		go func() { answers <- e.askOne(ctx, p, key) }()
	}
	found := false
	for range live { // wait for every goroutine
		if <-answers && !found {
			found = true
			e.cfg.Counts.Inc(CountFound)
			cancel()
		}
	}
	return found
}

func (e *Engine) askOne(ctx context.Context, p *peer, key session.Key) bool {
	reply := &wire.Carrier{}
	if err := e.request(ctx, p, wire.Kind_FIND, &wire.Find{Key: key[:]}, reply); err != nil || len(reply.State) == 0 {
		return false
	}
	_, _ = e.adopt(ctx, p, reply.State) // after an error the table does not have it
	_, ok := e.cfg.Table.RecordOf(key)
	return ok
}
