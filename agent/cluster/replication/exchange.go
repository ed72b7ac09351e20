// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Nodes compare their clocks in exchanges of packets. A node begins one with each peer every second, all at once, so that
// it wakes once. With more than ten peers they take turns. An exchange without an answer is repeated, and a new peer gets
// several in a row.
const (
	roundEvery   = time.Second
	probeEvery   = 100 * time.Millisecond       // the mean time between exchanges is at least this
	maxRound     = int(roundEvery / probeEvery) // peers
	burstEvery   = 10 * time.Millisecond
	newPeerBurst = 8
)

// exchangeInTurn begins rounds of exchanges, until ctx is done.
func (e *Engine) exchangeInTurn(ctx context.Context) {
	for turn := 0; ctx.Err() == nil; {
		began, live := e.cfg.Clock.Boot(), e.livePeers()
		e.roundBegan.Store(int64(began))
		select {
		case <-e.roundWake: // this round serves it
		default:
		}
		round := make([]*peer, min(len(live), maxRound))
		for i := range round {
			round[i] = live[turn%len(live)]
			turn++
			e.probe(round[i], e.cfg.Clock.Boot())
		}
		wait.Wake(e.quorumWake) // these loops share the wake-up of the round
		wait.Wake(e.syncWake)
		e.repeatUnanswered(ctx, round, began)
		sleepUntil(ctx, e.cfg.Clock, began.Add(roundEvery), e.roundWake)
	}
}

// joinRound begins the next round early, because a peer has begun its own. So the nodes of a small cluster fall into step,
// and each wakes once for all exchanges.
func (e *Engine) joinRound(now session.Instant) {
	if now.Sub(session.Instant(e.roundBegan.Load())) >= roundEvery/2 && len(e.livePeers()) <= maxRound {
		wait.Wake(e.roundWake)
	}
}

// repeatUnanswered uses the rest of a round for the peers that have not answered, so that lost packets cost no majority.
func (e *Engine) repeatUnanswered(ctx context.Context, round []*peer, began session.Instant) {
	pause := time.Duration(len(round)) * probeEvery
	for at := pause; len(round) > 0 && at < roundEvery && sleepUntil(ctx, e.cfg.Clock, began.Add(at), nil); at += pause {
		round = slices.DeleteFunc(round, func(p *peer) bool { return p.answeredSince(began) })
		for _, p := range round {
			e.probe(p, e.cfg.Clock.Boot())
		}
	}
}

func (p *peer) answeredSince(at session.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answeredAt >= at
}

// exchange begins an exchange with a peer that is new or whose clock is not known. It returns when the next one is due. Zero means
// that exchangeInTurn is enough.
func (e *Engine) exchange(p *peer, now session.Instant) session.Instant {
	known := e.knowsClockOf(p)
	p.mu.Lock()
	every := burstEvery
	if p.burst <= 0 {
		every *= 10
	}
	wanted := p.burst > 0 || !known
	due := p.probed.Add(every)
	if p.burst > 0 && now >= due {
		p.burst--
	}
	p.mu.Unlock()
	switch {
	case !wanted:
		return 0
	case now < due:
		return due
	}
	e.probe(p, now)
	return now.Add(burstEvery)
}

// knowsClockOf reports whether the clock of a peer has been compared with ours.
func (e *Engine) knowsClockOf(p *peer) bool {
	origin, introduced := p.origin()
	if !introduced {
		return false
	}
	_, _, known := e.cfg.Timebase.Offset(origin)
	return known
}

// introduce calls peer.introduce, and begins an exchange with a new peer.
func (e *Engine) introduce(p *peer, boot, epoch uint64) {
	if p.introduce(boot, epoch) {
		e.exchanges.add(p, e.cfg.Clock.Boot())
	}
}

// askClock begins an exchange with a peer soon. The peer may be nil.
func (e *Engine) askClock(p *peer) {
	if p == nil {
		return
	}
	p.mu.Lock()
	p.burst = max(p.burst, 1)
	p.mu.Unlock()
	e.exchanges.add(p, e.cfg.Clock.Boot())
}

// probe begins an exchange.
func (e *Engine) probe(p *peer, now session.Instant) {
	p.mu.Lock()
	p.probed = now
	copy(p.asked[1:], p.asked[:])
	p.asked[0] = now
	p.mu.Unlock()
	m := e.clockMessage()
	m.T1 = int64(now)
	e.send(p.name, encode(wire.Kind_CLOCK, m))
}

// clockMessage returns a message with the information about this node that each clock message has.
func (e *Engine) clockMessage() *wire.Clock {
	return &wire.Clock{Boot: e.self.Boot, Epoch: e.epoch, Wall: e.cfg.Clock.Wall().UnixNano(),
		Sessions: uint32(e.cfg.Table.Count()), Connections: uint32(e.cfg.Table.Connections())}
}

// receiveClock answers a clock message, or handles the answer to one.
func (e *Engine) receiveClock(p *peer, body []byte, now session.Instant) error {
	m := &wire.Clock{}
	if err := decode(body, m); err != nil {
		return err
	}
	if m.Boot == 0 || m.Epoch == 0 || m.T1 < 0 || m.T2 < 0 || m.T3 < m.T2 || max(m.T1, m.T3) > maxInstant {
		return fmt.Errorf("clock: %w", errMalformed)
	}
	if !m.Reply {
		e.introduce(p, m.Boot, m.Epoch)
		answer := e.clockMessage()
		answer.Reply, answer.T1, answer.T2 = true, m.T1, int64(now)
		answer.Pauses = encodePauses(e.cfg.Timebase.Pauses().Own())
		answer.T3 = int64(e.cfg.Clock.Boot())
		e.send(p.name, encode(wire.Kind_CLOCK, answer))
		e.joinRound(now)
		return nil
	}
	t1, t2, t3 := session.Instant(m.T1), session.Instant(m.T2), session.Instant(m.T3)
	if !p.answered(t1) {
		return nil // a duplicate, or too late
	}
	e.introduce(p, m.Boot, m.Epoch)
	if jumped := e.cfg.Timebase.sample(session.Origin{Node: p.name, Boot: m.Boot}, t1, t2, t3, now, m); jumped {
		wait.Wake(e.quorumWake)
	}
	trip := max(now.Sub(t1)-t3.Sub(t2), 0)
	if p.endSilence(now, e.silenceLimit()) {
		wait.Wake(e.syncWake)
	}
	p.noteAnswer(m, trip, now)
	e.noteWall(p, time.Unix(0, m.Wall).Sub(e.cfg.Clock.Wall().Add(-trip/2)), trip)
	return nil
}

// answered ends the exchange that began at t1. It returns false if there is none.
func (p *peer) answered(t1 session.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, asked := range p.asked {
		if asked == t1 && t1 != 0 {
			p.asked[i] = 0
			return true
		}
	}
	return false
}

func (p *peer) noteAnswer(m *wire.Clock, trip time.Duration, now session.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sessions, p.connections, p.answeredAt = int(m.Sessions), int(m.Connections), now
	if p.trip == 0 {
		p.trip = trip
	}
	if trip < p.trip { // quickly, or one stall would slow down the resending of kills for half a minute
		p.trip += (trip - p.trip) / 2
	} else {
		p.trip += (trip - p.trip) / 8 // RFC 6298's alpha
	}
}

// Skew is the difference between the wall clocks of this node and another. Sessions do not depend on wall clocks, but logs,
// certificates and tokens do.
type Skew struct {
	Node  string
	Ahead time.Duration // of the other node's clock
	Alarm bool          // false: the clocks agree again
}

const (
	skewLimit = time.Second
	skewOver  = skewLimit - 100*time.Millisecond // lower, so that the alarm does not flap
)

// noteWall compares wall clocks. trip is the round trip, half of which is the largest error.
func (e *Engine) noteWall(p *peer, ahead, trip time.Duration) {
	sure := max(ahead.Abs()-trip/2, 0)
	p.mu.Lock()
	p.skew = ahead
	was := p.skewed
	switch {
	case sure > skewLimit:
		p.skewed = true
	case ahead.Abs() < skewOver:
		p.skewed = false
	}
	is := p.skewed
	p.mu.Unlock()
	if is != was {
		e.cfg.Host.SkewChanged(Skew{Node: p.name, Ahead: ahead, Alarm: is})
	}
}
