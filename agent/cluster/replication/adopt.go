// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Errors if some items of another node could not be applied. The next attempt can succeed.
var (
	errLeft    = errors.New("some items could not be applied")
	errNoClock = fmt.Errorf("%w: the other node's clock isn't known yet", errLeft)
)

// adopt applies the items in a request or reply of a peer, and returns the number of applied items. The error is errLeft or
// errNoClock if some were not applied.
func (e *Engine) adopt(ctx context.Context, p *peer, fields []byte) (applied int, err error) {
	s, err := decodeState(fields)
	if err != nil || s.sender == (session.Origin{}) && len(s.items) == 0 {
		return 0, err
	}
	if s.sender.Node != p.name || s.sender.Boot == 0 || s.epoch == 0 {
		return 0, fmt.Errorf("state of %q from %q: %w", s.sender.Node, p.name, errMalformed)
	}
	arrivals, err := e.arrivals(&s, p.name, e.cfg.Clock.Boot())
	if err != nil {
		return 0, err
	}
	e.introduce(p, s.sender.Boot, s.epoch)
	e.learn(&s, p)
	for i, a := range arrivals {
		arrivals[i].clockless = a.it.kind == wire.Item_CUTOFF && e.isClockLost(&s, a.it.origin)
	}
	applied, left, err := e.applyAll(ctx, arrivals)
	if err == nil {
		err = e.leftError(s.sender, left)
	}
	return applied, err
}

// isClockLost reports whether neither this node nor the sender of a message knows the clock o.
func (e *Engine) isClockLost(s *state, o session.Origin) bool {
	if _, _, ok := e.cfg.Timebase.Offset(o); ok {
		return false
	}
	_, _, ok := e.cfg.Timebase.Offset(s.sender)
	return ok && !slices.ContainsFunc(s.clocks, func(c remoteClock) bool { return c.origin == o && c.known })
}

// leftError returns an error if items with these origins were not applied. It returns nil if another attempt would not help,
// because the sender does not know their clocks either.
func (e *Engine) leftError(sender session.Origin, left []session.Origin) error {
	for _, o := range left {
		if _, _, ok := e.cfg.Timebase.Offset(o); ok {
			return errLeft // the disk has failed, or the clock has become known meanwhile
		}
	}
	if _, _, ok := e.cfg.Timebase.Offset(sender); !ok && len(left) > 0 {
		return errNoClock
	}
	return nil
}

// relayLimit is the largest number of items that are passed on by gossip after a comparison with another node. After a long
// absence this node finds many ends of sessions that all others know already.
const relayLimit = 64

// applyAll returns the origins of the items that could not be applied.
func (e *Engine) applyAll(ctx context.Context, arrivals []arrival) (applied int, left []session.Origin, err error) {
	type result struct {
		origin session.Origin
		ok     bool
	}
	results := make(chan result, len(arrivals)) // has room for all, so that no queue waits
	relay := len(arrivals) <= relayLimit && e.Ready()
	waiting := 0
	for _, a := range arrivals {
		switch a.it.kind {
		case wire.Item_CREATE, wire.Item_REVOKE, wire.Item_ACTIVITY, wire.Item_CUTOFF, wire.Item_OPAQUE:
		default:
			continue // invalid here, or from a later version
		}
		a.relay = relay
		a.finished = func(ok bool) { results <- result{a.it.origin, ok} }
		if err := e.putOrWait(ctx, a); err != nil {
			return applied, nil, err
		}
		waiting++
	}
	for ; waiting > 0; waiting-- {
		select {
		case r := <-results:
			if r.ok {
				applied++
			} else {
				left = append(left, r.origin)
			}
		case <-ctx.Done():
			return applied, nil, ctx.Err()
		}
	}
	return applied, left, nil
}

// putOrWait puts an arrival into its queue. It waits for room.
func (e *Engine) putOrWait(ctx context.Context, a arrival) error {
	l := e.inbox.of(&a)
	for !l.put(a) {
		if !wait.For(ctx, resendFirst) {
			return ctx.Err()
		}
	}
	return nil
}

// items are cutoffs or documents. Nodes compare them by their hashes.
type items []item

func (list items) hashes() []uint64 {
	hashes := make([]uint64, len(list))
	for i := range list {
		hashes[i] = list[i].hash
	}
	return hashes
}

// without returns the items whose hashes are not in the list.
func (list items) without(hashes []uint64) items {
	have := make(map[uint64]bool, len(hashes))
	for _, h := range hashes {
		have[h] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(it item) bool { return have[it.hash] })
}

func (e *Engine) documents() (list items) {
	for _, d := range e.cfg.Host.Documents() {
		if it, ok := e.encoded(encodeDocument(d)); ok {
			list = append(list, it)
		}
	}
	return list
}

// maxGone is the largest number of clocks of absent nodes in a message.
const maxGone = 256

// goneClocks returns the known clocks that do not belong to a live member.
func (e *Engine) goneClocks() []session.Origin {
	live := map[session.Origin]bool{}
	for _, p := range e.livePeers() {
		if o, ok := p.origin(); ok {
			live[o] = true
		}
	}
	gone := slices.DeleteFunc(e.cfg.Timebase.origins(), func(o session.Origin) bool { return live[o] })
	return gone[:min(len(gone), maxGone)]
}
