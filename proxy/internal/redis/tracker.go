// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

const (
	maxLine = 64 << 10 // of an inline command; the server has the same limit
	maxWord = 16       // no longer argument changes what a command means here

	tlsHandshake = 0x16
)

// tracker implements wire.Tracker. It numbers commands from 1, and counts their replies.
type tracker struct {
	serverTLS bool
	replies   replies

	arguments int  // of the present command, to come
	skip      int  // bytes of the present argument to come
	command   kind // of the present command

	sent, answered                     int
	lastWork, lastBlocking, lastScript int  // the numbers of the last such commands
	inMulti, scriptQueued              bool // between MULTI and EXEC
	muted                              bool // after CLIENT REPLY OFF or SKIP, commands may have no reply

	opaque bool // TLS, replication, or bytes that are not RESP
}

// FromClient implements wire.Tracker.
func (t *tracker) FromClient(p []byte) (s wire.Step) {
	for s.Pass < len(p) && !t.opaque {
		n := min(len(p)-s.Pass, t.skip)
		if t.skip -= n; n == 0 {
			if n = t.element(p[s.Pass:]); n == 0 {
				break
			}
		}
		s.Pass += n
		if t.command > keepAlive {
			s.Use = wire.Work
		}
		if t.arguments == 0 && t.skip == 0 {
			t.complete()
		}
	}
	if t.opaque {
		s.Pass = len(p)
	}
	return s
}

// element reads the header of a command or an argument, or an inline command. It returns 0 if it needs more bytes.
func (t *tracker) element(p []byte) int {
	end := bytes.IndexByte(p, '\n') + 1
	if end == 0 || p[0] == tlsHandshake {
		t.opaque = len(p) > maxLine || p[0] == tlsHandshake
		return 0
	}
	n, ok := number(p[:end])
	switch {
	case t.arguments == 0 && p[0] == '*':
		t.arguments = n // the server ignores a negative count, and disconnects after other mistakes
	case t.arguments == 0:
		for word := range bytes.FieldsSeq(p[:end]) {
			t.command = t.command.with(bytes.Trim(word, `"'`))
		}
	case p[0] != '$' || !ok:
		t.opaque = true
	default:
		if t.command.needsWords() {
			ahead := min(n, maxWord+1)
			if len(p) < end+ahead {
				return 0
			}
			t.command = t.command.with(p[end:][:ahead])
		}
		t.arguments, t.skip = t.arguments-1, n+len("\r\n")
	}
	return end
}

// complete notes that the present command has been sent.
func (t *tracker) complete() {
	command := t.command
	if t.command = unnamed; command == unnamed || command == subscription {
		return
	}
	if t.sent++; command != keepAlive {
		t.lastWork = t.sent
	}
	switch command {
	case blocking:
		if !t.inMulti {
			t.lastBlocking = t.sent
		}
	case script:
		t.lastScript, t.scriptQueued = t.sent, t.inMulti
	case multi:
		t.inMulti = true
	case endOfMulti:
		if t.scriptQueued {
			t.lastScript = t.sent
		}
		t.inMulti, t.scriptQueued = false, false
	case mute:
		t.muted = true
	case replication:
		t.opaque = true
	}
}

// FromServer implements wire.Tracker.
func (t *tracker) FromServer(p []byte) wire.Step {
	s := wire.Step{Pass: len(p)}
	if t.opaque {
		return s
	}
	if t.answered == t.sent {
		s.Use = wire.Push
	} else if t.answered < t.lastWork && !t.muted {
		s.Use = wire.Work
	}
	t.answered = min(t.answered+t.replies.follow(p), t.sent) // in RESP 2, messages to subscribers look like replies
	return s
}

// State implements wire.Tracker. A blocked command waits for others, as a subscriber does.
func (t *tracker) State() wire.State {
	switch {
	case t.opaque:
		return wire.Unknown
	case t.answered < t.lastWork && t.answered >= t.lastBlocking && !t.muted:
		return wire.Busy
	}
	return wire.Idle
}

// Goodbye implements wire.Tracker.
func (t *tracker) Goodbye(n wire.Notice) []byte {
	if t.opaque || !t.replies.between() {
		return nil
	}
	return errorReply(n)
}
