// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/internal/service/mongorefusal"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// maxInspected is the largest message that the tracker reads as a whole. Larger ones pass as they arrive.
	maxInspected = 16 << 10
	// maxHello replaces it for the response to hello, which lists the members of a replica set.
	maxHello = 64 << 10
	// commandSize is how much of a larger request shows its command.
	commandSize = 64

	tlsHandshake = 0x16 // the first byte of a ClientHello
)

var (
	errOwnTLS     = errors.New("the client uses its own TLS, so its operations can't be identified")
	errNotPrimary = errors.New("an unacknowledged write reached a server that isn't the primary")

	// notPrimaryCodes make a server close the connection if it can't report them to the client.
	notPrimaryCodes = []int64{189, 10107, 11602, 13435, 13436}

	// transactionField is in each request of a transaction. A match in user data only makes the tracker more careful.
	transactionField = []byte("autocommit\x00")
)

// kind says what a request means for cancels and for the idle timeout.
type kind uint8

const (
	none         kind = iota // no request is pending
	greeting                 // hello, which drivers also use as their heartbeat
	housekeeping             // a ping or a login
	getMore
	operation
)

func kindOf(command []byte) kind {
	switch string(command) {
	case "hello", "isMaster", "ismaster":
		return greeting
	case "ping", "saslStart", "saslContinue", "authenticate":
		return housekeeping
	case "getMore":
		return getMore
	}
	return operation
}

// request is the one request that the server has yet to finish responding to.
type request struct {
	kind          kind
	header        [headerSize]byte // what the next response refers to
	hidden        bool             // the client expects no response
	inTransaction bool             // or too large to tell
	polls         bool             // it's a getMore for tracker.quietCursor
	streaming     bool             // the server sends responses without further requests
	answered      bool             // the last response has begun, so the operation is finished
}

// tracker implements wire.Tracker.
type tracker struct {
	canceller *Canceller
	backend   wire.Backend
	pending   request

	requestLeft  int // bytes of the current request that have yet to pass
	checksumLeft int // bytes after those, which are dropped
	responseLeft int

	// quietCursor is the cursor that stayed open after the last getMore returned nothing, or 0. Only a change stream or
	// a tailable cursor does that, and neither can write.
	quietCursor int64

	started     bool // the client has sent a request
	askedForID  bool // the tracker has sent its own hello
	emptyBatch  bool // the last operation was a getMore that returned nothing
	opaque      bool // the client uses its own TLS
	clientSpoke bool // last; only if opaque
}

// FromClient implements wire.Tracker.
func (t *tracker) FromClient(p []byte) wire.Step {
	switch {
	case t.opaque:
		t.clientSpoke = true
		return wire.Step{Pass: len(p)}
	case t.requestLeft > 0:
		n := min(t.requestLeft, len(p))
		t.requestLeft -= n
		return wire.Step{Pass: n, Use: t.use()}
	case t.checksumLeft > 0:
		n := min(t.checksumLeft, len(p))
		t.checksumLeft -= n
		return wire.Step{Drop: n}
	case t.pending.kind != none: // the server would queue this request, and run it after a killOp
		return wire.Step{Wait: true}
	case len(p) < prefixSize:
		return wire.Step{}
	}
	return t.beginRequest(p)
}

func (t *tracker) beginRequest(m message) wire.Step {
	size := m.size()
	isKnown := m.opcode() == opMsg || m.opcode() == opQuery
	switch {
	case !isKnown && !t.started && m[0] == tlsHandshake:
		t.opaque = true
		return t.FromClient(m)
	case !isKnown:
		return wire.Step{Err: fmt.Errorf("the client sent a MongoDB message with the unsupported opcode %d", m.opcode())}
	case size <= prefixSize+checksumSize || size > maxMessage:
		return wire.Step{Err: fmt.Errorf("the client sent a MongoDB message with the invalid size %d", size)}
	}

	visible := size
	if size > maxInspected {
		visible = commandSize
	}
	if len(m) < visible {
		return wire.Step{}
	}
	m = m[:visible]
	t.started = true

	// A client could avoid its cancel by skipping hello. The tracker's own can't come first, because the server only
	// accepts a client's metadata in the first one.
	kind := kindOf(m.command())
	if kind >= getMore && t.backend.ID == 0 && !t.askedForID {
		t.askedForID = true
		t.pending = request{kind: greeting, hidden: true}
		return wire.Step{Send: newRequest(hello()), Wait: true}
	}

	t.pending = request{kind: kind, header: [headerSize]byte(m), hidden: m.has(moreToCome)}
	t.pending.inTransaction = size > maxInspected || bytes.Contains(m, transactionField)
	t.pending.polls = kind == getMore && t.quietCursor != 0 && numberAt(m.body(), "getMore") == t.quietCursor
	if kind == operation {
		t.emptyBatch = false
	}
	if t.pending.hidden {
		return t.requestResponse(m)
	}

	t.requestLeft = size - visible
	return wire.Step{Pass: visible, Use: t.use()}
}

// requestResponse rewrites the prefix of an unacknowledged write, because only a response shows when it's finished.
func (t *tracker) requestResponse(m message) wire.Step {
	if m.has(checksumPresent) { // it covers the flags
		t.checksumLeft = checksumSize
	}
	size := m.size() - t.checksumLeft
	t.requestLeft = size - prefixSize

	prefix := slices.Clone(m[:prefixSize])
	le.PutUint32(prefix, uint32(size))
	le.PutUint32(prefix[headerSize:], le.Uint32(m[headerSize:])&^(moreToCome|checksumPresent|exhaustAllowed))
	return wire.Step{Drop: prefixSize, Send: prefix, Use: t.use()}
}

// FromServer implements wire.Tracker.
func (t *tracker) FromServer(p []byte) (step wire.Step) {
	if t.opaque {
		t.clientSpoke = false
		return wire.Step{Pass: len(p)}
	}

	if t.responseLeft == 0 {
		step = t.beginResponse(p)
		if t.responseLeft == 0 {
			return step
		}
	}

	n := min(t.responseLeft, len(p))
	if t.pending.hidden || step.Send != nil {
		step.Drop = n
	} else {
		step.Pass = n
	}
	step.Use = max(step.Use, t.use())

	t.responseLeft -= n
	if t.responseLeft == 0 && t.pending.answered {
		t.pending = request{}
	}
	return step
}

// beginResponse sets responseLeft once it has enough of a response. The step has its replacement, if any.
func (t *tracker) beginResponse(m message) (step wire.Step) {
	if len(m) < prefixSize {
		return step
	}
	size := m.size()
	r := &t.pending
	if r.kind == none || size <= prefixSize || r.kind == greeting && size > maxHello {
		return wire.Step{Err: wire.ErrLost}
	}

	inspect := r.kind == greeting || (r.kind == getMore || r.hidden) && size <= maxInspected
	if inspect && len(m) < size {
		return step
	}

	step.Use = t.use() // before an empty batch changes it
	switch {
	case r.kind == greeting:
		t.identify(m[:size].body())
		if !r.hidden {
			step.Send = m[:size].without("compression") // the tracker can't read compressed messages
		}
	case r.hidden:
		if inspect && slices.Contains(notPrimaryCodes, numberAt(m[:size].body(), "code")) {
			return wire.Step{Err: errNotPrimary}
		}
	case r.kind == getMore:
		t.emptyBatch = inspect && isEmptyBatch(m[:size])
		t.quietCursor = 0
		if t.emptyBatch {
			t.quietCursor = numberAt(m[:size].body(), "cursor", "id")
		}
	}

	t.responseLeft = size
	r.streaming = m.has(moreToCome)
	r.answered = !r.streaming
	copy(r.header[4:8], m[4:8]) // each response of a stream refers to the previous one
	return step
}

func isEmptyBatch(response message) bool {
	const emptySize = 5
	batch, ok := lookup(response.body(), "cursor", "nextBatch").ArrayOK()
	return ok && len(batch) == emptySize
}

// use treats a getMore after an empty batch as a keep-alive, because that's how change streams wait.
func (t *tracker) use() wire.Use {
	if t.pending.kind == operation || t.pending.kind == getMore && !t.emptyBatch {
		return wire.Work
	}
	return wire.KeepAlive
}

// State implements wire.Tracker.
func (t *tracker) State() wire.State {
	switch {
	case t.opaque:
		return wire.Unknown
	case t.use() == wire.Work:
		return wire.Busy
	}
	return wire.Idle
}

// Goodbye implements wire.Tracker. Drivers only read while they wait for a response.
func (t *tracker) Goodbye(n wire.Notice) []byte {
	if t.pending.kind == none || t.pending.hidden || t.responseLeft > 0 {
		return nil
	}
	return mongorefusal.Message(t.pending.header[:], n.String())
}

// isRunning includes a getMore that only waits, because it could also be scanning a collection.
func (t *tracker) isRunning() bool { return t.pending.kind >= getMore && !t.pending.answered }

// Running implements wire.Tracker.
func (t *tracker) Running() (int, wire.Cancel) {
	switch {
	case t.opaque:
		return 1, wire.AskToClose(errOwnTLS)
	case !t.isRunning():
		return 0, nil
	case t.requestLeft > 0: // the server lacks the end of the request, so the reset is enough
		return 1, func(context.Context, wire.Server) (int, error) { return 1, nil }
	}

	canceller := t.canceller
	backend := t.backend
	polls := t.pending.polls
	return 1, func(ctx context.Context, s wire.Server) (int, error) {
		if s.Unsent() { // the rest of the request must not arrive after the cancel
			s.Disconnect()
		}

		cancelled, err := canceller.Stop(ctx, s, backend)
		if polls && errors.Is(err, wire.ErrNoLogin) { // the client is only waiting for changes, so it counts as idle
			return 0, nil
		}
		return cancelled, err
	}
}

// Backend implements wire.Traceable.
func (t *tracker) Backend() (wire.Backend, bool) {
	return t.backend, t.backend.ID != 0 || t.opaque || t.isRunning()
}

// EndsWithStream implements wire.Traceable.
func (t *tracker) EndsWithStream() bool { return !t.isRunning() }

// Awaitable implements wire.Traceable. A write responds only when it's finished, but a stream of batches has no end.
func (t *tracker) Awaitable(bool) bool { return !t.pending.streaming }

// MustStayOpen implements wire.Interruptible.
//
// The server interrupts a read whose client disconnects. That's welcome outside a transaction, where reads take no
// locks, but inside one it aborts the transaction. And what mongos interrupts may continue on the shards.
func (t *tracker) MustStayOpen() bool {
	if t.opaque {
		return t.clientSpoke
	}
	return t.isRunning() && (t.pending.inTransaction || t.backend.Pooled)
}
