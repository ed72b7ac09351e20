// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// state is a wire.State whose items know their origins.
type state struct {
	sender session.Origin
	epoch  uint64
	clocks []remoteClock
	paused []*wire.PausedClock
	items  []item
}

// remoteClock compares the sender's clock with the clock origin.
type remoteClock struct {
	origin session.Origin
	known  bool
	offset time.Duration // the reading of the sender's clock when origin reads zero
	bound  time.Duration // the largest error of offset
}

const maxBound = time.Hour

// stateWriter encodes a state, item by item.
type stateWriter struct {
	clock   func(session.Origin) remoteClock
	sender  session.Origin
	origins map[session.Origin]uint32 // indexes in the dictionary, from 2
	b       []byte
	count   int
}

func newStateWriter(sender session.Origin, epoch uint64, clock func(session.Origin) remoteClock) *stateWriter {
	return &stateWriter{clock: clock, sender: sender,
		b: encode(wire.Kind_STATE, &wire.State{Epoch: epoch, Node: sender.Node, Boot: sender.Boot})}
}

// fits reports whether an item may be added to a message of at most limit bytes. An empty message takes an item of
// any size.
func (w *stateWriter) fits(it *item, limit int) bool {
	if w.count == 0 {
		return true
	}
	size := len(w.b) + itemOverhead + len(it.body)
	if w.index(it.origin) == 0 && it.origin != (session.Origin{}) {
		size += clockOverhead + len(it.origin.Node)
	}
	return size <= limit && w.count < maxItems && len(w.origins) < maxOrigins
}

const (
	itemOverhead  = 3 + 11 + 2 + 4 + 4 // tag and length, number, kind, origin, body's tag and length
	clockOverhead = 3 + 3 + 9 + 11 + 11
)

// index returns the index of an origin in the dictionary, or zero.
func (w *stateWriter) index(o session.Origin) uint32 {
	if o == w.sender {
		return 1
	}
	return w.origins[o]
}

func (w *stateWriter) add(it *item) {
	index := w.mention(it.origin)
	// Messages that follow each other are one message: repeated fields add up.
	w.b = appendMessage(w.b, &wire.State{Items: []*wire.Item{{Number: it.number, Kind: it.kind, Origin: index, Body: it.body}}})
	w.count++
}

// mention adds a clock to the dictionary if necessary, and returns its index.
func (w *stateWriter) mention(o session.Origin) uint32 {
	index := w.index(o)
	if index == 0 && o != (session.Origin{}) {
		index = uint32(len(w.origins)) + 2
		if w.origins == nil {
			w.origins = map[session.Origin]uint32{}
		}
		w.origins[o] = index
		c, clock := w.clock(o), &wire.RemoteClock{Node: o.Node, Boot: o.Boot}
		if c.known {
			clock.Offset, clock.Bound = int64(c.offset), uint64(max(c.bound, 1))
		}
		w.b = appendMessage(w.b, &wire.State{Clocks: []*wire.RemoteClock{clock}})
	}
	return index
}

// message returns the whole message, and fieldsOnly the part that is embedded in another message.
func (w *stateWriter) message() []byte    { return w.b }
func (w *stateWriter) fieldsOnly() []byte { return w.b[2:] }

func decodeState(b []byte) (state, error) {
	m := &wire.State{}
	if err := decode(b, m); err != nil {
		return state{}, err
	}
	if len(m.Items) > maxItems || len(m.Clocks) > maxOrigins || len(m.Node) > maxNode {
		return state{}, fmt.Errorf("state: %w", errTooLong)
	}
	s := state{sender: session.Origin{Node: m.Node, Boot: m.Boot}, epoch: m.Epoch, items: make([]item, len(m.Items))}
	s.paused = m.Paused
	for _, c := range m.Clocks {
		if !validNode(c.Node) {
			return state{}, fmt.Errorf("clock of %q: %w", c.Node, errMalformed)
		}
		s.clocks = append(s.clocks, remoteClock{
			origin: session.Origin{Node: c.Node, Boot: c.Boot}, offset: time.Duration(c.Offset), bound: time.Duration(c.Bound),
			known: c.Bound > 0 && c.Bound <= uint64(maxBound) && c.Offset > -maxInstant && c.Offset < maxInstant,
		})
	}
	for i, it := range m.Items {
		if len(it.Body) > maxMessage {
			return state{}, fmt.Errorf("item of %d bytes: %w", len(it.Body), errTooLong)
		}
		s.items[i] = item{number: it.Number, kind: it.Kind, body: it.Body}
		switch {
		case it.Origin == 0:
		case it.Origin == 1:
			s.items[i].origin = s.sender
		case int(it.Origin)-2 < len(s.clocks):
			s.items[i].origin = s.clocks[it.Origin-2].origin
		default:
			return state{}, fmt.Errorf("item of origin %d: %w", it.Origin, errMalformed)
		}
	}
	return s, nil
}
