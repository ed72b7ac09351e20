// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
)

// world is a simulated cluster with the true state of its sessions.
type world struct {
	t     *testing.T
	run   run
	began time.Time
	net   *memnet.Network
	nodes []*node
	book  *book
	wait  sync.WaitGroup // goroutines of events

	// Only the driver uses these fields.
	cuts  map[[2]int]int                // number of reasons why a direction is blocked
	conns map[*fact]*session.Connection // current connection of each session's user
	tasks []task
	took  time.Duration // time until all nodes had stopped

	links  sync.Mutex
	linked []time.Time // by pair: since when two nodes can reach each other; zero: they cannot

	counts counter.Set // of all nodes' replication

	mu     sync.Mutex
	failed int
	trace  []string // the last events
}

// run has the parameters of a simulation.
type run struct {
	nodes  int
	loss   float64
	seed   uint64
	chaos  time.Duration
	every  time.Duration // average time between two events
	tick   time.Duration
	after  time.Duration // additional time after all nodes agree
	gentle bool          // without network faults and restarts, to measure normal traffic
}

func newWorld(t *testing.T, r run) *world {
	w := &world{t: t, run: r, began: time.Now(), cuts: map[[2]int]int{}, linked: make([]time.Time, r.nodes*r.nodes), conns: map[*fact]*session.Connection{},
		net: memnet.New(memnet.Config{Seed: r.seed, Latency: 300 * time.Microsecond, Jitter: 2 * time.Millisecond, Loss: r.loss, Duplicate: 0.05})}
	w.book = newBook(w)
	rng := rand.New(rand.NewPCG(r.seed, 2))
	for i := range r.nodes {
		w.nodes = append(w.nodes, newNode(w, i, time.Minute+time.Duration(rng.Int64N(int64(1000*time.Hour))),
			time.Duration(rng.Int64N(int64(24*time.Hour)))-12*time.Hour, rng.Int64N(201)-100))
	}
	return w
}

// now returns the simulated time since the start.
func (w *world) now() time.Duration { return time.Since(w.began) }

const maxFailures = 12 // failures per run

// fail reports a violation with the last events.
func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failed++
	switch {
	case w.failed == 1:
		w.t.Errorf("seed %d, N %d, loss %.1f, at %v: %s\nthe last events:\n\t%s\nrepeat with: go test ./test/oracles/simulation -run '%s' -seed %d",
			w.run.seed, w.run.nodes, w.run.loss, w.now(), fmt.Sprintf(format, args...), strings.Join(w.trace, "\n\t"), w.t.Name(), w.run.seed)
	case w.failed <= maxFailures:
		w.t.Errorf("at %v: "+format, append([]any{w.now()}, args...)...)
	}
}

// note records an event for failure reports.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.trace) == 40 {
		w.trace = w.trace[1:]
	}
	w.trace = append(w.trace, fmt.Sprintf("%v "+format, append([]any{w.now()}, args...)...))
}

// cut adds or removes a reason why the direction from one node to another is blocked.
func (w *world) cut(from, to int, cut bool) {
	way := [2]int{from, to}
	before := w.cuts[way]
	if cut {
		w.cuts[way]++
	} else {
		w.cuts[way]--
	}
	if (before > 0) != (w.cuts[way] > 0) {
		w.net.Cut(w.nodes[from].name, w.nodes[to].name, cut)
	}
}

// pair returns the entry of linked for two nodes.
func (w *world) pair(a, b *node) *time.Time {
	return &w.linked[min(a.index, b.index)*len(w.nodes)+max(a.index, b.index)]
}

// relink updates linked.
func (w *world) relink() {
	w.links.Lock()
	defer w.links.Unlock()
	lives := make([]*life, len(w.nodes))
	for i, n := range w.nodes {
		lives[i] = n.running()
	}
	for a, la := range lives {
		for b, lb := range lives[:a] {
			since := w.pair(w.nodes[a], w.nodes[b])
			if la == nil || lb == nil || w.cuts[[2]int{a, b}] > 0 || w.cuts[[2]int{b, a}] > 0 {
				*since = time.Time{}
			} else if since.IsZero() || since.Before(la.since) || since.Before(lb.since) {
				*since = time.Now()
			}
		}
	}
}

// together returns since when two nodes can reach each other, or zero.
func (w *world) together(a, b *node) time.Time {
	if a == b {
		if l := a.running(); l != nil {
			return l.since
		}
		return time.Time{}
	}
	w.links.Lock()
	defer w.links.Unlock()
	return *w.pair(a, b)
}
