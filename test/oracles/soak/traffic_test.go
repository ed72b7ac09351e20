// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

const (
	visitInterval = 120 * time.Millisecond
	visitLength   = 200 * time.Millisecond
	maxVisits     = 8  // at the same time
	visitedUsers  = 12 // the newest ones, of which about half have ended
)

// flow is a running client.
type flow struct {
	id       int
	user     *user
	protocol string
	visit    bool   // it closes by itself
	close    func() // does not wait
}

// traffic has the running clients. It is safe for concurrent use.
type traffic struct {
	clients sync.WaitGroup

	mu      sync.Mutex
	flows   []*flow
	visited []*user
}

// running returns the flows for which match is true.
func (tr *traffic) running(match func(*flow) bool) []*flow {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(tr.flows), func(f *flow) bool { return !match(f) })
}

func anyFlow(*flow) bool { return true }

// lasting reports whether a flow belongs to the user, and is no visit.
func (u *user) lasting(f *flow) bool { return f.user == u && !f.visit }

// connect starts a client, and does not wait for it.
func (w *world) connect(u *user, p protocol, visit bool) {
	ctx, cancel := context.WithCancel(w.t.Context())
	f := &flow{id: w.rec.dialed(p.name, u.session), user: u, protocol: p.name, visit: visit}
	f.close = func() { w.rec.closing(f.id); cancel() }
	tr := &w.traffic
	tr.mu.Lock()
	tr.flows = append(tr.flows, f)
	tr.mu.Unlock()
	tr.clients.Go(func() {
		defer cancel()
		w.rec.ended(f.id, p.run(w, ctx, u, f.id))
		tr.mu.Lock()
		defer tr.mu.Unlock()
		tr.flows = slices.DeleteFunc(tr.flows, func(other *flow) bool { return other == f })
	})
}

// connectAll gives a user one lasting connection of each protocol.
func (w *world) connectAll(u *user) {
	have := w.traffic.running(u.lasting)
	for _, p := range protocols {
		if !slices.ContainsFunc(have, func(f *flow) bool { return f.protocol == p.name }) {
			w.connect(u, p, false)
		}
	}
}

// addVisited makes visits use the session of a user, also after its end.
func (tr *traffic) addVisited(u *user) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.visited = append(tr.visited[max(len(tr.visited)+1-visitedUsers, 0):], u)
}

// startVisits opens short connections in the background, until stop is called.
func (w *world) startVisits() (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var visitor sync.WaitGroup
	visitor.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(visitInterval) {
			w.visit()
		}
	})
	return func() { cancel(); visitor.Wait() }
}

// visit closes the visits that have lasted long enough, and begins one.
func (w *world) visit() {
	tr := &w.traffic
	visits := tr.running(func(f *flow) bool { return f.visit })
	for _, f := range visits {
		if opened := w.rec.connection(f.id).opened; opened != 0 && now()-opened > moment(visitLength) {
			f.close()
		}
	}
	tr.mu.Lock()
	u := tr.visited[rand.N(len(tr.visited))]
	tr.mu.Unlock()
	if len(visits) < maxVisits {
		w.connect(u, protocols[rand.N(2)], true) // SSH takes five processes
	}
}

// waitMoving waits until each running connection has ended, or has passed new frames in both directions. So a
// connection cannot hang until a later fault explains its end.
func (w *world) waitMoving() {
	since := now()
	for _, f := range w.traffic.running(anyFlow) {
		harness.Eventually(w.t, "a connection to end or to move data", func() error {
			c := w.rec.connection(f.id)
			if c.ended == 0 && min(c.lastSent[toUpstream], c.lastSent[toClient]) < since {
				return fmt.Errorf("%v hangs; its last frames were sent at %v", &c, c.lastSent)
			}
			return nil
		})
	}
}

// waitEnded waits until the clients for which match is true have ended.
func (w *world) waitEnded(what string, match func(*flow) bool) {
	harness.Eventually(w.t, what, func() error {
		if left := w.traffic.running(match); len(left) > 0 {
			c := w.rec.connection(left[0].id)
			return fmt.Errorf("%v goes on; its last frames were sent at %v", &c, c.lastSent)
		}
		return nil
	})
}

// closeFlows closes the connections for which match is true, and waits for their clients.
func (w *world) closeFlows(match func(*flow) bool) {
	for _, f := range w.traffic.running(match) {
		f.close()
	}
	w.waitEnded("clients to close", match)
}
