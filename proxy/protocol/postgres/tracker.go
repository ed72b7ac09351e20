// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// tracker implements wire.Tracker.
//
// A cancel request stops the server only up to the next Sync or Query. It then goes on with the statements that it has
// already received, and commits them. So these messages are barriers: what a client has pipelined behind one stays in
// the proxy until the server is ReadyForQuery.
type tracker struct {
	logins    *Logins
	onKey     func(string)
	serverTLS bool
	key       []byte
	account   *wire.Backend // what the login has shown; nil without an account and without cancel_as

	failure  []byte // the start of the server's last message, if that is an ErrorResponse
	exited   bool   // the backend has sent a fatal error; a pooler can add one of its own
	notices  int    // since the last ReadyForQuery
	trailing bool   // the client's last bytes came while a complete statement was at the server

	completed     bool // the last statement has succeeded
	inTransaction bool // also in one that has failed, or that waits for its Sync
	locksByName   bool // the client has asked for an advisory lock, which can outlast a transaction

	// stubborn says that the statement has outlasted its cancel requests. The cancel sets it.
	stubborn atomic.Bool

	clientLeft  int      // bytes of the client's present message to come
	clientUse   wire.Use // of that message
	inStatement bool     // that message is a statement

	header     [headerSize]byte // of the server's present message
	headerHave int
	serverLeft int

	barrier   byte // the type of the message that waits for ReadyForQuery, loggingIn, or 0
	extended  int  // messages of the extended protocol without an answer
	executes  int  // the Execute messages among them
	skipping  bool // after an error in the extended protocol, the server ignores all messages before Sync
	work      bool // the unanswered messages are more than keep-alives
	copy      copyMode
	earlyEnds int  // of COPYs whose data the server has not asked for yet
	flushed   bool // the client has asked for the answers with a Flush, after its last Execute

	// A COPY ignores the Syncs that it reads. If it fails first, the server answers them after all.
	syncInCopy bool // such a Sync was sent on this connection
	unanswered bool // the last request needs an answer before its ReadyForQuery, and none has come
	lost       bool // the server has completed, or may run, a statement that was not counted

	keepAlives [4]uint64 // hashes of the names of the last prepared keep-alives
	boundUse   wire.Use  // of the statement of the last Bind
}

// loggingIn is the barrier before the first ReadyForQuery. It is also the type of the client's messages in a login.
const loggingIn = 'p'

// failureAhead is enough of an ErrorResponse for its severity and its code.
const failureAhead = 64

type copyMode uint8

const (
	noCopy   copyMode = iota
	copyIn            // the server waits for data, and ignores Sync
	copyBoth          // replication
)

func (h *Handler) newTracker(serverTLS bool) *tracker {
	return &tracker{onKey: h.OnKey, logins: h.Logins, serverTLS: serverTLS, barrier: loggingIn}
}

// FromClient implements wire.Tracker.
func (t *tracker) FromClient(p []byte) (s wire.Step) {
	running := t.statements()
	if running == 0 && t.account != nil && t.account.Pooled {
		t.account.Since = time.Now()
	}
	complete := running > 1 || running == 1 && (t.clientLeft == 0 || !t.inStatement)

	for s.Pass < len(p) {
		rest := p[s.Pass:]
		if t.clientLeft == 0 {
			if s.Wait = t.mustWait(rest[0]); s.Wait || len(rest) < headerSize {
				return s
			}
			size := bodySize(rest)
			if size < 0 {
				return wire.Step{Err: errProtocol}
			}
			ahead := 0
			if rest[0] == 'Q' || rest[0] == 'P' || rest[0] == 'B' {
				ahead = min(size, wire.MaxKeepAlive)
			}
			if len(rest) < headerSize+ahead {
				return s
			}
			t.clientLeft, t.clientUse = headerSize+size, t.useOf(rest[0], rest[headerSize:][:ahead])
			t.work = t.work || t.clientUse == wire.Work
			t.locksByName = t.locksByName || asksForAdvisoryLock(rest[headerSize:][:ahead])
			t.inStatement = rest[0] == 'Q' || rest[0] == 'F' || rest[0] == 'E'
			if t.inStatement {
				t.completed = false
				t.inTransaction = true
			}
			t.request(rest[0])
		}
		n := min(len(rest), t.clientLeft)
		t.clientLeft -= n
		t.trailing = complete
		s.Pass, s.Use = s.Pass+n, max(s.Use, t.clientUse)
	}
	return s
}

func (t *tracker) mustWait(typ byte) bool {
	return t.barrier != 0 && t.copy == noCopy && typ != loggingIn && typ != 'X' // Terminate
}

var nameSeed = maphash.MakeSeed()

// useOf tells work from keep-alives, by the type of a client's message and the start of its body.
func (t *tracker) useOf(typ byte, body []byte) wire.Use {
	first, rest, firstEnds := bytes.Cut(body, []byte{0})
	second, _, secondEnds := bytes.Cut(rest, []byte{0})
	switch typ {
	case 'Q': // Query: text
		if !firstEnds || !wire.IsKeepAlive(first) {
			return wire.Work
		}
	case 'P': // Parse: name, text
		name := maphash.Bytes(nameSeed, first)
		known := slices.Index(t.keepAlives[:], name)
		if !secondEnds || !wire.IsKeepAlive(second) {
			if known >= 0 {
				t.keepAlives[known] = 0
			}
			return wire.Work
		}
		if known < 0 {
			copy(t.keepAlives[1:], t.keepAlives[:])
			t.keepAlives[0] = name
		}
	case 'B': // Bind: portal, name
		if t.boundUse = wire.Work; secondEnds && slices.Contains(t.keepAlives[:], maphash.Bytes(nameSeed, second)) {
			t.boundUse = wire.KeepAlive
		}
		return t.boundUse
	case 'E': // Execute; without a Bind before it, it fetches more rows
		use := t.boundUse
		t.boundUse = wire.Work
		return use
	case 'F', 'd': // FunctionCall, CopyData
		if t.copy != copyBoth {
			return wire.Work
		}
	}
	return wire.KeepAlive
}

// request notes a message of the client.
func (t *tracker) request(typ byte) {
	if t.skipping && typ != 'S' {
		return
	}
	// A COPY ends the connection at a request. But if it has failed before, the server runs the request afterwards.
	t.lost = t.lost || t.copy == copyIn && strings.IndexByte("QFPBEDC", typ) >= 0
	switch typ {
	case 'S': // Sync
		t.syncInCopy = t.syncInCopy || t.copy == copyIn
		if t.skipping = false; t.copy == noCopy {
			t.barrier = typ
		}
	case 'Q', 'F':
		t.barrier, t.unanswered = typ, true
	case 'H':
		t.flushed = true
	case 'E':
		t.extended++
		t.executes++
		t.unanswered, t.flushed = true, false
	case 'P', 'B', 'D', 'C': // also Describe and Close
		t.flushed = t.flushed && t.extended > 0
		t.extended++
		t.unanswered = true
	case 'c', 'f': // CopyDone, CopyFail
		if t.copy == noCopy && t.executes > 0 {
			t.earlyEnds++
		}
		t.copy = noCopy
	}
}

// FromServer implements wire.Tracker.
func (t *tracker) FromServer(p []byte) wire.Step {
	s := wire.Step{Pass: len(p)}
	if t.barrier == 0 && t.extended == 0 || t.copy == copyBoth {
		s.Use = wire.Push
	} else if t.work {
		s.Use = wire.Work
	}
	for len(p) > 0 {
		if t.headerHave < headerSize {
			n := copy(t.header[t.headerHave:], p)
			if p, t.headerHave = p[n:], t.headerHave+n; t.headerHave < headerSize {
				break
			}
			t.serverLeft = max(bodySize(t.header[:]), 0)
			t.failure = t.failure[:0]
		}
		n := min(len(p), t.serverLeft)
		if t.header[0] == 'E' {
			t.failure = append(t.failure, p[:min(n, failureAhead-len(t.failure))]...)
		}
		if t.header[0] == 'Z' && n > 0 {
			t.inTransaction = p[0] != 'I'
		}
		if t.header[0] == 'K' && t.barrier == loggingIn && len(t.key)+t.serverLeft <= maxKey { // BackendKeyData
			t.key = append(t.key, p[:n]...)
		}
		if p, t.serverLeft = p[n:], t.serverLeft-n; t.serverLeft == 0 {
			t.headerHave = 0
			t.response(t.header[0])
		}
	}
	return s
}

// response notes a complete message of the server.
func (t *tracker) response(typ byte) {
	if typ != 'Z' && typ != 'N' && typ != 'A' && typ != 'S' { // notices, notifications and parameters come at any time
		t.unanswered = false
	}
	switch typ {
	case 'Z': // ReadyForQuery
		if t.syncInCopy && t.unanswered {
			return
		}
		if t.barrier == loggingIn && len(t.key) >= minKey {
			t.onKey(string(t.key))
		}
		t.barrier, t.extended, t.executes, t.skipping, t.work, t.copy = 0, 0, 0, false, false, noCopy
		t.earlyEnds = 0
		t.exited = false
		t.notices = 0
	case 'N': // NoticeResponse
		t.notices++
	case 'C', 'I', 's': // CommandComplete, EmptyQueryResponse, PortalSuspended
		t.completed = true
		t.lost = t.lost || t.barrier == 0 && t.extended == 0
		t.extended, t.executes = max(t.extended-1, 0), max(t.executes-1, 0)
	case '1', '2', '3', 'T', 'n': // ParseComplete, BindComplete, CloseComplete, RowDescription, NoData
		t.extended = max(t.extended-1, 0)
	case 'E': // ErrorResponse
		t.exited = t.exited || bytes.Contains(t.failure, []byte("\x00VFATAL\x00"))
		if t.statements() > 0 || t.lost { // an idle backend that is terminated sends an error, too
			t.completed = false
		}
		if t.extended > 0 && t.barrier != 'S' {
			t.skipping, t.barrier = true, 0
		}
		t.extended, t.executes, t.copy = 0, 0, noCopy
	case 'G': // CopyInResponse
		if t.earlyEnds > 0 {
			t.earlyEnds--
		} else if t.copy = copyIn; t.barrier == 'S' {
			t.barrier, t.syncInCopy = 0, true
		}
	case 'W': // CopyBothResponse
		t.copy = copyBoth
	}
}

// State implements wire.Tracker. In a COPY from the client, the server waits, so only the client's data is activity.
func (t *tracker) State() wire.State {
	if t.lost {
		return wire.Unknown
	}
	if t.work && t.copy == noCopy && (t.barrier != 0 || t.executes > 0 || t.extended > 0 && t.flushed) {
		return wire.Busy
	}
	return wire.Idle
}

// Goodbye implements wire.Tracker.
func (t *tracker) Goodbye(n wire.Notice) []byte {
	if t.headerHave > 0 {
		return nil
	}
	return fatal(adminShutdown, n)
}
