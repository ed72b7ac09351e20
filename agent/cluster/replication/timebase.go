// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Timebase implements session.Timebase. It measures other clocks in exchanges with their nodes. For nodes that it
// cannot reach, it uses the measurements of other nodes, with the added errors. It keeps the clocks of nodes that are
// gone.
type Timebase struct {
	self   session.Origin
	clock  session.Clock
	ledger *pauses.Ledger // changes together with the offsets, under mu

	mu       sync.RWMutex
	measured map[session.Origin]*measurements
	learned  map[session.Origin]measurement // by other nodes
}

// measurement compares another clock with this host's.
type measurement struct {
	offset time.Duration // the reading of this host's clock when the other one reads zero
	bound  time.Duration // the largest error of offset at the time of the measurement
	at     session.Instant

	recalled bool // it was made before at: see Recall
}

func (m measurement) boundAt(now session.Instant) time.Duration {
	return m.bound + pauses.Drift(now.Sub(m.at))
}

// measurements are the last ones of a clock.
type measurements struct {
	list [16]measurement
	next int // the index of the next one
}

// best returns the measurement with the smallest error now.
func (m *measurements) best(now session.Instant) measurement {
	best := m.list[0]
	for _, one := range m.list[:min(m.next, len(m.list))] {
		if one.boundAt(now) < best.boundAt(now) {
			best = one
		}
	}
	return best
}

// NewTimebase returns a Timebase that knows only the clock of this host.
func NewTimebase(self session.Origin, clock session.Clock) *Timebase {
	return &Timebase{self: self, clock: clock, ledger: pauses.NewLedger(self, clock),
		measured: map[session.Origin]*measurements{}, learned: map[session.Origin]measurement{}}
}

// Pauses returns what this host knows about the pauses of all clocks.
func (t *Timebase) Pauses() *pauses.Ledger { return t.ledger }

// Self implements session.Timebase.
func (t *Timebase) Self() session.Origin { return t.self }

// Local implements session.Timebase.
func (t *Timebase) Local(o session.Origin, at session.OriginTime) (session.Instant, bool) {
	reading := session.Instant(shift(int64(at), 0))
	if t.isSelf(o) {
		return reading.Add(-t.ledger.Own().Since(reading)), true
	}

	now := t.clock.Boot()
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok := t.bestLocked(o, now)
	if !ok {
		return 0, false
	}
	return reading.Add(m.offset - t.ledger.Missed(o, reading)), true
}

// Remote implements session.Timebase.
func (t *Timebase) Remote(o session.Origin, at session.Instant) (session.OriginTime, bool) {
	offset, _, ok := t.Offset(o)
	if !ok {
		return 0, false
	}
	return session.OriginTime(shift(int64(at), -int64(offset))), true
}

// shift adds an offset to a reading. It limits readings, because a compromised peer can send any number.
func shift(at, offset int64) int64 {
	return min(max(at, -maxInstant), maxInstant) + offset
}

// Offset returns the reading of this host's clock when o's clock reads zero, and the largest error. It returns false if the
// clocks were never compared.
func (t *Timebase) Offset(o session.Origin) (offset, bound time.Duration, ok bool) {
	if t.isSelf(o) {
		return 0, 0, true
	}
	now := t.clock.Boot()
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok := t.bestLocked(o, now)
	return m.offset, m.boundAt(now), ok
}

func (t *Timebase) bestLocked(o session.Origin, now session.Instant) (measurement, bool) {
	if own := t.measured[o]; own != nil {
		return own.best(now), true
	}
	m, ok := t.learned[o]
	return m, ok
}

// isSelf reports whether o is the clock of this host. In sessions from before the host joined a cluster, it has no node.
func (t *Timebase) isSelf(o session.Origin) bool {
	return o == t.self || o.Node == "" && o.Boot == t.self.Boot
}

// sample adds an exchange with o. By this host's clock the request was sent at t1 and answered at t4. By o's clock the
// request arrived at t2, and the reply was sent at t3. It reports whether one of the clocks has jumped.
func (t *Timebase) sample(o session.Origin, t1, t2, t3, t4 session.Instant, reply *wire.Clock) (jumped bool) {
	trip := t4.Sub(t1) - t3.Sub(t2)
	if t.isSelf(o) || trip < 0 {
		return false
	}
	now := t.clock.Boot()
	t.mu.Lock()
	defer t.mu.Unlock()

	s := pauses.Sample{Sent: t1, Reading: t3, Offset: (t1.Sub(t2) + t4.Sub(t3)) / 2, Bound: trip / 2,
		WallBase: time.Duration(reply.GetWall() - int64(t3))}
	usable, jumped := t.ledger.Observe(o, s, decodePauses(reply.GetPauses()))
	m := t.measured[o]
	if m != nil && !usable {
		return false
	}

	if m == nil || jumped {
		makeRoom(t.measured)
		m = &measurements{}
		t.measured[o] = m
	}
	m.list[m.next%len(m.list)] = measurement{offset: s.Offset, bound: s.Bound, at: now}
	m.next++
	return jumped
}

// count adds pauses of this host. All other clocks have moved on meanwhile, also those that nobody can ask.
func (t *Timebase) count(v pauses.Verdict) {
	t.mu.Lock()
	defer t.mu.Unlock()

	outdatedBy := t.ledger.Count(v)
	for o, all := range t.measured {
		for i, m := range all.list {
			all.list[i].offset -= outdatedBy(o, m.at)
		}
	}
	for o, m := range t.learned {
		made := m.at
		if m.recalled {
			made = 0
		}
		m.offset -= outdatedBy(o, made)
		t.learned[o] = m
	}
}

// learn takes over another node's measurement of a clock if it is more precise than the known one.
func (t *Timebase) learn(sender session.Origin, c remoteClock) {
	toSender, bound, ok := t.Offset(sender)
	if !c.known || !ok || t.isSelf(c.origin) {
		return
	}
	if _, _, known := t.Offset(c.origin); known && t.ledger.InDoubt(sender) {
		return // one of the two offsets may be from before a pause
	}
	t.Adopt(c.origin, c.offset+toSender, c.bound+bound)
}

// Adopt sets the result of Offset for o, for example from before a restart of this process. It ignores values that are less
// precise than the known one.
func (t *Timebase) Adopt(o session.Origin, offset, bound time.Duration) {
	if t.isSelf(o) || offset <= -maxInstant || offset >= maxInstant {
		return
	}
	now := t.clock.Boot()
	t.mu.Lock()
	defer t.mu.Unlock()
	old, ok := t.learned[o]
	if ok && old.boundAt(now) < bound {
		return
	}
	if !ok {
		makeRoom(t.learned)
	}
	t.learned[o] = measurement{offset: offset, bound: bound, at: now}
}

// Recall restores the offset of a clock from the deadline that an earlier process has stored for a session. That
// process may have missed a pause, so the offset counts as older than any that this one learns of.
func (t *Timebase) Recall(s *session.Session, bound time.Duration) {
	missed := t.ledger.Missed(s.Origin, session.Instant(s.Born))
	t.Adopt(s.Origin, time.Duration(s.Until)-time.Duration(s.Ends)+missed, bound)

	t.mu.Lock()
	defer t.mu.Unlock()
	if m, ok := t.learned[s.Origin]; ok {
		m.recalled = true
		t.learned[s.Origin] = m
	}
}

// makeRoom deletes any clock if a map has reached its limit, which no real cluster does.
func makeRoom[V any](clocks map[session.Origin]V) {
	for o := range clocks {
		if len(clocks) < maxOrigins {
			return
		}
		delete(clocks, o)
	}
}

// remote returns a clock for the dictionary of a message.
func (t *Timebase) remote(o session.Origin) remoteClock {
	offset, bound, ok := t.Offset(o)
	return remoteClock{origin: o, known: ok, offset: offset, bound: bound}
}

// origins returns the known clocks of other nodes.
func (t *Timebase) origins() []session.Origin {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]session.Origin, 0, len(t.measured)+len(t.learned))
	for o := range t.measured {
		list = append(list, o)
	}
	for o := range t.learned {
		if t.measured[o] == nil {
			list = append(list, o)
		}
	}
	return list
}
