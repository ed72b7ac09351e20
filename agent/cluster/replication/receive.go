// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Receive handles a packet from a member. It owns data, and does not block.
func (e *Engine) Receive(from string, data []byte) {
	now := e.cfg.Clock.Boot()
	e.cfg.Counts.Inc(CountReceived)
	p := e.peer(from)
	if p == nil {
		return // from this node itself, or from a removed one
	}
	kind, body, err := openMessage(data, maxMessage)
	if err == nil {
		switch kind {
		case wire.Kind_STATE:
			err = e.receiveState(p, body, now)
		case wire.Kind_ACK:
			err = e.receiveAck(p, body)
		case wire.Kind_CLOCK:
			err = e.receiveClock(p, body, now)
		default:
			e.cfg.Counts.Inc(CountUnknown)
		}
	}
	if err != nil {
		e.refused(from, err)
	}
}

// refused counts and logs an invalid message.
func (e *Engine) refused(from string, err error) {
	e.cfg.Counts.Inc(CountMalformed)
	e.retryLog.Warn(e.cfg.Log, "invalid message from another node", "from", from, "error", err)
}

func (e *Engine) receiveState(p *peer, body []byte, now session.Instant) error {
	s, err := decodeState(body)
	if err != nil {
		return err
	}
	if s.sender.Node != p.name || s.sender.Boot == 0 || s.epoch == 0 {
		return errMalformed
	}
	arrivals, err := e.arrivals(&s, p.name, now)
	if err != nil {
		return err
	}
	e.introduce(p, s.sender.Boot, s.epoch)
	e.learn(&s, p)
	var done []uint64
	for _, a := range arrivals {
		a.peer, a.epoch = p, s.epoch
		if e.take(p, a) {
			done = append(done, a.it.number)
		}
	}
	e.sendAck(p, s.epoch, done)
	return nil
}

// take handles an item from an outbox. It returns true if the item can be acknowledged now.
func (e *Engine) take(p *peer, a arrival) (done bool) {
	p.mu.Lock()
	apply, done := p.received.begin(a.it.number)
	p.mu.Unlock()
	if !apply {
		return done
	}
	switch a.it.kind {
	case wire.Item_REPORT:
		r, _ := a.it.report() // arrivals has checked it
		e.kills.report(p.name, r)
		done = true
	case wire.Item_CREATE, wire.Item_REVOKE, wire.Item_ACTIVITY, wire.Item_KILL, wire.Item_CUTOFF, wire.Item_OPAQUE:
		if e.inbox.of(&a).put(a) {
			return false // finish acknowledges it
		}
		e.cfg.Counts.Inc(CountInboxFull)
	default:
		e.cfg.Counts.Inc(CountUnknownItems)
		done = true // so that it is not sent again
	}
	p.settled(a.epoch, a.it.number, done)
	return done
}

// arrivals decodes all items of a message. If one is invalid, it returns an error.
func (e *Engine) arrivals(s *state, from string, now session.Instant) ([]arrival, error) {
	list := make([]arrival, 0, len(s.items))
	for _, it := range s.items {
		a := arrival{it: it, from: from, at: now}
		var err error
		switch it.kind {
		case wire.Item_CREATE, wire.Item_REVOKE, wire.Item_ACTIVITY:
			a.rec, err = it.record()
		case wire.Item_KILL:
			var k *wire.Kill
			k, a.rec, err = it.kill()
			a.kill = k.Kill
		case wire.Item_CUTOFF:
			_, err = it.cutoff()
		case wire.Item_REPORT:
			_, err = it.report()
		case wire.Item_OPAQUE:
			_, err = it.document()
		}
		if err != nil {
			return nil, err
		}
		list = append(list, a)
	}
	return list, nil
}

// learn adds the clocks in a message to the timebase.
func (e *Engine) learn(s *state, p *peer) {
	e.learnPauses(s.paused)
	for _, c := range s.clocks {
		e.cfg.Timebase.learn(s.sender, c)
	}
	if p == nil {
		return
	}
	if _, _, ok := e.cfg.Timebase.Offset(s.sender); !ok {
		e.askClock(p)
	}
}

func (e *Engine) receiveAck(p *peer, body []byte) error {
	a := &wire.Ack{}
	if err := decode(body, a); err != nil || a.Epoch != e.epoch {
		return err // nil if it is for an earlier epoch of this node
	}
	if len(a.Numbers) > maxPacket {
		return errTooLong
	}
	for _, g := range p.outbox.acked(a.Numbers) {
		g.task.acked(p)
	}
	e.deliveries.add(p, e.cfg.Clock.Boot()) // there is room for more
	return nil
}

// Gossiped handles a broadcast. It returns true if the broadcast is new, so that this node passes it on. It owns data, and does not
// block.
func (e *Engine) Gossiped(data []byte) (news bool) {
	if !e.seen.add(data) {
		return false
	}
	kind, body, err := openMessage(data, maxMessage)
	switch {
	case err != nil && len(data) > 1 && data[0] != wireVersion, err == nil && kind != wire.Kind_STATE:
		e.cfg.Counts.Inc(CountUnknown)
		return true // other nodes may know this version or kind
	case err == nil:
		err = e.gossiped(body)
	}
	if err != nil {
		e.refused("gossip", err)
	}
	return err == nil
}

func (e *Engine) gossiped(body []byte) error {
	s, err := decodeState(body)
	if err != nil {
		return err
	}
	arrivals, err := e.arrivals(&s, "", e.cfg.Clock.Boot())
	if err != nil {
		return err
	}
	e.learn(&s, nil)
	for _, a := range arrivals {
		switch a.it.kind {
		case wire.Item_CREATE, wire.Item_REVOKE, wire.Item_ACTIVITY, wire.Item_CUTOFF, wire.Item_OPAQUE:
			if !e.inbox.of(&a).put(a) {
				e.cfg.Counts.Inc(CountInboxFull) // the outbox of its sender delivers it, too
			}
		}
	}
	return nil
}
