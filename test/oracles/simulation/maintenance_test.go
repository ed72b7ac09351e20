// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// checkFinal checks that no node would admit a session whose kill has exited with 0 (9).
func (w *world) checkFinal() {
	w.book.mu.Lock()
	final := w.book.final // only appended to
	w.book.mu.Unlock()
	for _, n := range w.nodes {
		l := n.running()
		if l == nil || !l.engine.Ready() {
			continue
		}
		for _, f := range final {
			if _, err := l.table.ByID(f.id); err == nil {
				w.fail("(9) %s admits session %s, whose kill has exited with 0", n.name, f.id.Short())
			}
		}
	}
}

// Operators stop any number of nodes, start them with and without start_alone, and restore backups, while the network
// fails. Only (8) to (10) hold then: a restored node has forgotten what it knew.
func TestStopsAndRestores(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for s := range uint64(4) {
		t.Run(fmt.Sprint("seed ", harness.Seed()+s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, run{nodes: 3, seed: harness.Seed() + s, tick: 50 * time.Millisecond})
				defer w.stop()
				w.startAll()
				m := &maintenance{world: w, rng: rand.New(rand.NewPCG(harness.Seed()+s, 5)), backups: map[*node]*store{},
					locks: map[string]session.Lock{}}
				for step := 0; step < 400 && !t.Failed(); step++ {
					m.step(w.nodes[m.rng.IntN(len(w.nodes))])
					m.check()
					time.Sleep(draw(m.rng, 0, time.Second))
					m.check()
				}
				t.Logf("%d kills, %d with exit status 0, %d restores, %d locks", m.kills, len(w.book.final), m.restores, m.locked)
				if final := len(w.book.final); final == 0 || final == m.kills || m.restores == 0 || m.locked == 0 {
					t.Error("the run proves too little")
				}
			})
		})
	}
}

// maintenance is the state of TestStopsAndRestores.
type maintenance struct {
	*world
	rng                     *rand.Rand
	backups                 map[*node]*store
	apart                   [][2]int                // the blocked directions
	behind                  *node                   // restored, and not ready since; or nil
	locks                   map[string]session.Lock // in force, with exit status 0, by name
	kills, restores, locked int
}

// check checks (9) and (10).
func (m *maintenance) check() {
	m.checkFinal()
	for _, n := range m.nodes {
		l := n.running()
		if l == nil || !l.engine.Ready() {
			continue
		}
		if m.behind == n {
			m.behind = nil
		}
		for name := range m.locks {
			if l.table.CheckLocks(session.Identity{Issuer: "https://idp", Subject: name}) == nil {
				m.fail("(10) %s lets %s in, whose lock has exited with 0", n.name, name)
			}
		}
	}
}

// toggleLock lifts the lock on a random name, or makes a new one.
func (m *maintenance) toggleLock(n *node, l *life) {
	name, now := fmt.Sprint("locked", m.rng.IntN(4)), n.clock.Boot()
	end := session.End{Reason: session.ReasonKilled, By: "root@" + n.name, At: n.clock.Wall()}
	lock, lift := m.locks[name]
	m.note("%s: lock of %s, lift %v", n.name, name, lift)
	cutoffs := []session.Cutoff{lock.Unlock(n.origin(), now, end)}
	if delete(m.locks, name); !lift {
		lock = session.Lock{ID: fmt.Sprintf("%x", m.rng.Uint32()), Name: name, End: end}
		cutoffs = lock.Cutoffs(n.origin(), now)
	}
	for _, w := range cutoffs {
		if _, err := l.engine.Raise(w); err != nil {
			m.fail("%s: raise: %v", n.name, err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), replication.KillTimeout)
	defer cancel()
	if !lift && len(l.engine.Confirm(ctx, now, session.Forever)) == 0 {
		m.locks[name] = lock
		m.locked++
	}
}

// step does one random thing to a node.
func (m *maintenance) step(n *node) {
	l, x := n.running(), m.rng.IntN(100)
	switch {
	case l == nil:
		m.startAgain(n)
	case x < 12:
		m.note("%s: stops, crash %v", n.name, x < 3)
		n.stop(x < 3)
	case x < 22:
		m.backups[n] = n.store.backUp()
	case x < 25 && m.apart == nil:
		m.note("%s: isolated", n.name)
		m.apart = m.between(func(i int) bool { return i == n.index }, true)
		m.block(true)
	case x < 40 && m.apart != nil:
		m.note("healed")
		m.block(false)
		m.apart = nil
	case !l.engine.Ready():
	case x < 50:
		m.toggleLock(n, l)
	case x < 75:
		s := session.Session{ID: session.NewID(), Identity: session.Identity{Issuer: "https://idp", Subject: "user"}}
		binary.BigEndian.PutUint64(s.Key[:], m.rng.Uint64())
		m.make(n, l, s, time.Hour, 0)
	default:
		m.killOne(n, l)
	}
}

func (m *maintenance) block(blocked bool) {
	for _, way := range m.apart {
		m.cut(way[0], way[1], blocked)
	}
}

func (m *maintenance) startAgain(n *node) {
	if backup := m.backups[n]; backup != nil && m.behind == nil && m.rng.IntN(3) == 0 { // one at a time, as the guide says
		m.note("%s: restored", n.name)
		m.restores++
		if n.store.restore(backup) {
			m.behind = n
		}
		n.mu.Lock()
		clear(n.ended)
		n.mu.Unlock()
	}
	n.alone = m.rng.IntN(2) == 0 && m.behind != n
	m.note("%s: starts, alone %v", n.name, n.alone)
	n.start()
}

func (m *maintenance) killOne(n *node, l *life) {
	f := m.anyFact(m.rng, l)
	if f == nil {
		return
	}
	m.note("%s: kill %s", n.name, f.id.Short())
	m.book.mu.Lock()
	f.killed = true
	m.book.mu.Unlock()
	if _, err := l.table.End(f.id, session.End{Reason: session.ReasonKilled, By: "root@" + n.name}); err == nil {
		m.kills++
		m.killed(f, l.engine.Kill(context.Background(), []session.ID{f.id}))
	}
}
