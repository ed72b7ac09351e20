// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// conversation shows the payload of a relay to the tracker of its protocol, does what that says, and reports activity.
// It is safe for concurrent use. Its arrays are indexed by the end that the bytes come from.
//
// Nearly all bytes go on in their chunk. Only those that must wait, and those behind them, are copied:
//
//	chunk --filter--> the other end
//	  '--> held --the tracker takes them--> due --next--> the other end
type conversation struct {
	conn       *conn
	keepAlives bool                  // are activity
	person     bool                  // has the session
	meter      atomic.Pointer[meter] // reports a person's activity once the payload is opaque
	backlog    [2]atomic.Bool        // see holds
	stalled    atomic.Bool           // the answer waits for the client to read
	dropped    atomic.Bool           // hangUp has dropped bytes of the client that the tracker had passed
	lateError  atomic.Pointer[error] // in bytes of the client that had to wait; see the method failure

	mu       sync.Mutex
	released sync.Cond // waiting has ended, or bytes are due
	tracker  wire.Tracker
	held     [2]queue
	due      [2]queue
	waiting  bool // the client's bytes wait for the server
	hungUp   bool // no further byte of the client goes on
	muted    bool // nor of the server: they stay in held, for overhear
	closed   bool // the server has ended its stream
	opaque   bool // the tracker cannot read the payload

	// For evidence.go.
	slot        *statements.Slot
	watched     bool            // a slot was asked for
	unreachable bool            // the way to the server is lost, so the end of its stream is not its own
	reset       bool            // the upstream has reset the connection
	closedLate  bool            // see closeLocked
	lastSender  int             // the end whose payload came last
	lastSent    session.Instant // when it came; only if opaque
	begun       time.Duration   // see transactionStart; since processStart
}

// newConversation begins with the bytes that the start-up has left unread.
func newConversation(c *conn, t wire.Tracker, fromClient, fromUpstream []byte) (*conversation, error) {
	v := &conversation{conn: c, tracker: t, keepAlives: c.countsKeepAlives(), person: c.ofPerson()}
	v.released.L = &v.mu
	v.lastSent = c.proxy.cfg.Clock.Coarse()
	a := &c.record.Activity
	a.Follow(true)
	a.NoteClient(len(fromClient))
	a.NoteUpstream(len(fromUpstream))
	v.held[clientEnd].add(fromClient)
	v.held[upstreamEnd].add(fromUpstream)
	var use wire.Use
	err := errors.Join(v.offerHeldLocked(upstreamEnd, &use), v.offerHeldLocked(clientEnd, &use))
	if err == nil { // otherwise nothing would free the slot
		v.updateLocked()
	}
	return v, err
}

// countsKeepAlives reports whether all data of the client is activity. Only a person can have gone.
func (c *conn) countsKeepAlives() bool { return c.service.CountKeepAlives || !c.ofPerson() }

func (c *conn) ofPerson() bool {
	return c.session.Method != session.MethodToken && c.session.Method != session.MethodControl
}

// noteClient notes a read of n bytes from the client.
func (v *conversation) noteClient(n int) {
	if m := v.meter.Load(); m != nil {
		m.fromClient(n)
	} else {
		v.conn.record.Activity.NoteClient(n)
	}
}

// noteUpstream notes a read of n bytes from the upstream.
func (v *conversation) noteUpstream(n int) {
	if m := v.meter.Load(); m != nil {
		m.fromUpstream(n)
	} else {
		v.conn.record.Activity.NoteUpstream(n)
	}
}

// filter takes a chunk from end i. It leaves in it the payload that goes on now, before all that is due.
func (v *conversation) filter(i int, c *chunk) error {
	use, err := v.offerChunk(i, c)
	a := &v.conn.record.Activity
	counts := i == clientEnd || a.Both
	if use == wire.Work || counts && (use == wire.Push || v.keepAlives) {
		a.NoteUse()
	} else if use == wire.Push && v.conn.handler != nil { // in SSH, a download looks the same
		a.NoteFeed()
	}
	return err
}

func (v *conversation) offerChunk(i int, c *chunk) (use wire.Use, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer v.conn.recoverTo(&err)
	spans := c.spans
	if c.spans = spans[:0]; i == clientEnd && v.hungUp {
		return use, nil
	}
	if slices.ContainsFunc(spans, func(s span) bool { return s.n > 0 }) {
		v.notePayloadLocked(i)
	}
	if v.muted {
		for _, s := range spans {
			v.held[i].add(c.mem[s.off : s.off+s.n])
		}
		if len(v.held[i].bytes()) > maxOverheard {
			return use, errAborted
		}
		return use, nil
	}
	for _, s := range spans {
		p := c.mem[s.off : s.off+s.n]
		if len(v.held[i].bytes()) > 0 {
			v.held[i].add(p)
			s.n, err = 0, v.offerHeldLocked(i, &use)
		} else {
			s.n, p, err = v.offerLocked(i, p, len(v.due[i].bytes()) == 0, &use)
			v.held[i].add(p)
		}
		if err != nil {
			return use, err
		}
		if s.n > 0 {
			c.spans = append(c.spans, s)
		}
	}
	if i == upstreamEnd && v.waiting {
		v.resumeClientLocked(&use)
	}
	v.updateLocked()
	return use, nil
}

// resumeClientLocked offers the bytes of the client that have waited for the server. An error in them does not concern
// the server's answers, which must still go on. The relay gets the error from v.failure after it has sent them.
func (v *conversation) resumeClientLocked(use *wire.Use) {
	if err := v.offerHeldLocked(clientEnd, use); err != nil {
		v.lateError.Store(new(err))
		v.hangUpLocked()
	}
	v.released.Signal()
}

// failure returns the error with which the relay must end, or nil. Call it when all that was due has been sent to the
// client. V may be nil.
func (v *conversation) failure() error {
	if v == nil || v.lateError.Load() == nil {
		return nil
	}
	return *v.lateError.Load()
}

func (v *conversation) offerHeldLocked(i int, use *wire.Use) error {
	p := v.held[i].bytes()
	_, rest, err := v.offerLocked(i, p, false, use)
	v.held[i].remove(len(p) - len(rest))
	return err
}

// offerLocked shows p to the tracker, and returns the rest that it has not taken. With inPlace, the caller sends the
// first n bytes of p itself. All other bytes that go on become due.
func (v *conversation) offerLocked(i int, p []byte, inPlace bool, use *wire.Use) (n int, rest []byte, err error) {
	for len(p) > 0 {
		var s wire.Step
		if i == clientEnd {
			s = v.tracker.FromClient(p)
			v.waiting = s.Wait
		} else {
			s = v.tracker.FromServer(p)
		}
		if s.Err != nil {
			return 0, nil, s.Err
		}
		if inPlace {
			n += s.Pass
		} else {
			v.due[i].add(p[:s.Pass])
		}
		v.due[i].add(s.Send)
		if len(s.Reply) > 0 && len(v.due[1-i].bytes()) > wire.MaxLookahead {
			return 0, nil, errors.New("the client isn't reading the proxy's replies")
		}
		v.due[1-i].add(s.Reply)
		inPlace = inPlace && s.Drop == 0 && len(s.Send) == 0
		p, *use = p[s.Pass+s.Drop:], max(*use, s.Use)
		if s.Wait {
			break
		}
		if s.Pass+s.Drop == 0 {
			if len(p) > wire.MaxLookahead {
				return 0, nil, errors.New("a message is too long")
			}
			break
		}
	}
	return n, p, nil
}

// updateLocked publishes the state of the tracker and of the queues.
func (v *conversation) updateLocked() {
	a := &v.conn.record.Activity
	state := v.tracker.State()
	v.updateSlotLocked(state)
	if state != wire.Unknown {
		a.SetPending(state == wire.Busy && !v.closed && !v.stalled.Load())
	} else if !v.opaque {
		v.opaque = true
		v.useRulesOfTCP()
	}
	v.updateBacklogLocked()
}

// useRulesOfTCP judges the activity by sizes and times from now on.
func (v *conversation) useRulesOfTCP() {
	if !v.person {
		v.conn.record.Activity.Follow(false)
		return
	}
	m := newMeter(v.conn, v.keepAlives)
	m.takeOverRequest()
	v.meter.Store(m)
}

func (v *conversation) updateBacklogLocked() {
	for i := range v.backlog {
		if now := len(v.due[i].bytes()) > 0 || i == clientEnd && v.waiting; now != v.backlog[i].Load() {
			v.backlog[i].Store(now)
		}
	}
}

// holds reports whether bytes from end i are due, or wait for the server. The relay then reads no more from that end,
// which limits the queues. V may be nil.
func (v *conversation) holds(i int) bool { return v != nil && v.backlog[i].Load() }

// next returns bytes from end i that are due, or nil. V may be nil.
func (v *conversation) next(i int) *chunk {
	if !v.holds(i) {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.due[i].bytes()
	if len(p) == 0 {
		return nil
	}
	c, n := getChunk(len(p) > maxPayload), 0
	for _, buffer := range c.scatter() {
		n += copy(buffer, p[n:])
	}
	c.scattered(n)
	v.due[i].remove(n)
	v.updateBacklogLocked()
	return c
}

// awaitRelease blocks while all bytes of the client wait for the server.
func (v *conversation) awaitRelease() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for v.waiting && len(v.due[clientEnd].bytes()) == 0 {
		v.released.Wait()
	}
}

// hangUp drops all bytes of the client that have not gone on, now and later.
func (v *conversation) hangUp() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hangUpLocked()
}

func (v *conversation) hangUpLocked() {
	if len(v.due[clientEnd].bytes()) > 0 {
		v.dropped.Store(true)
	}
	v.hungUp, v.waiting, v.held[clientEnd], v.due[clientEnd] = true, false, queue{}, queue{}
	v.updateBacklogLocked()
	v.released.Signal()
}

// serverEnded notes the end of the server's stream, and reports whether that is complete without close_notify. MySQL
// sends none, and clients of databases notice a message that is cut short.
//
// Cut says that the stream on the socket lacks close_notify. A connector always sends that for its server. Without it,
// the connector or the way to it is lost, and the server goes on with its statements.
func (v *conversation) serverEnded(cut bool) (complete bool) {
	if v.conn.handler == nil {
		return false
	}
	v.hangUp() // a database reads nothing after it has ended its stream
	connectorLost := cut && v.conn.service.connector != ""
	if connectorLost && v.hasStatements() {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.closeLocked()
	v.unreachable = v.unreachable || connectorLost
	v.updateLocked()
	return true
}

// setStalled notes whether the relay waits for the client to read. An answer in a forgotten pager does not flow, so it
// is idle. V may be nil.
func (v *conversation) setStalled(stalled bool) {
	if v == nil || v.stalled.Load() == stalled {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stalled.Store(stalled)
	v.updateLocked()
}

// hasStatements reports whether statements are known to run. V may be nil.
func (v *conversation) hasStatements() bool {
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	defer v.conn.recoverTo(new(error))
	n, _ := v.tracker.Running()
	return n > 0 && !v.finishedLocked() && !v.opaque
}

// running returns the statements that run, and how to stop them. No further one follows.
func (v *conversation) running() (n int, cancel wire.Cancel) {
	v.hangUp()
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.finishedLocked() {
		return 0, nil
	}
	n, cancel = 1, wire.CannotCancel(errPanic) // the results after a panic
	defer func() { v.muted = n > 0 }()
	defer v.conn.recoverTo(new(error))
	return v.tracker.Running()
}

// goodbye returns the message that ends the connection, or nil if none fits in now. V may be nil.
func (v *conversation) goodbye(r Refused) []byte {
	if v == nil || v.holds(upstreamEnd) {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	defer v.conn.recoverTo(new(error))
	return v.tracker.Goodbye(explain(r))
}
