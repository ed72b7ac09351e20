// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	maxLine = 64 << 10 // of an inline command; the server has the same limit
	maxWord = 16       // no longer argument changes what a command means here

	tlsHandshake = 0x16
)

// tracker implements wire.Tracker. It numbers commands from 1, and counts their replies. A command without a reply
// shares the number of the next one, whose reply shows that both are over.
type tracker struct {
	serverTLS bool
	guard     *guard // nil without an account
	replies   replies
	modes

	arguments int   // of the present command, to come
	skip      int   // bytes of the present argument to come
	words     int32 // of the present command, so far
	command   kind  // of the present command

	sent, answered                     int
	lastWork, lastBlocking, lastScript int  // the numbers of the last such commands
	lastActivity                       int  // like lastWork, but without the commands that wait
	inMulti, scriptQueued              bool // between MULTI and EXEC
	repliesOff, skipsReply             bool // after CLIENT REPLY OFF, and SKIP

	lost   bool // the replies cannot be matched with the commands
	opaque bool // TLS, replication, or bytes that are not RESP
}

// FromClient implements wire.Tracker.
func (t *tracker) FromClient(p []byte) (s wire.Step) {
	for s.Pass < len(p) && !t.opaque {
		if t.guard != nil && t.arguments == 0 && t.skip == 0 {
			if step, taken := t.guardCommand(p[s.Pass:]); taken {
				step.Pass, step.Use = s.Pass, max(step.Use, s.Use)
				return step
			}
		}
		n := min(len(p)-s.Pass, t.skip)
		if t.skip -= n; n == 0 {
			if n = t.element(p[s.Pass:]); n == 0 {
				break
			}
		}
		s.Pass += n
		if t.command.isActivity() {
			s.Use = wire.Work
		}
		if t.arguments == 0 && t.skip == 0 {
			t.complete()
		}
	}
	if t.opaque && t.guard != nil {
		return wire.Step{Err: errUnreadable}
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
			t.words++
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
		t.words++
		t.arguments, t.skip = t.arguments-1, n+len("\r\n")
	}
	return end
}

// complete notes that the present command has been sent.
func (t *tracker) complete() {
	command, channels, number := t.command, t.words-1, t.sent+1
	t.command, t.words = unnamed, 0
	silent := t.silences(command)
	if command == unnamed {
		return
	}
	if !silent {
		t.sent++
	}
	if command != keepAlive && command != subscription && command != monitor {
		t.lastWork = number
		if command.isActivity() {
			t.lastActivity = number
		}
	}
	switch command {
	case blocking:
		if !t.inMulti {
			t.lastBlocking = number
		}
	case script:
		t.lastScript, t.scriptQueued = number, t.inMulti
	case multi:
		t.inMulti = true
	case endOfMulti, reset:
		if t.scriptQueued {
			t.lastScript = number
		}
		t.inMulti, t.scriptQueued = false, false
	case replication:
		t.opaque = true
	}
	if command >= subscription {
		t.expect(change{number, channels, command}, silent)
	}
}

// FromServer implements wire.Tracker.
func (t *tracker) FromServer(p []byte) wire.Step {
	s := wire.Step{Pass: len(p)}
	if t.opaque {
		return s
	}
	if t.answered == t.sent || t.due() == subscription && t.answered >= t.lastWork {
		s.Use = wire.Push
	} else if t.answered < t.lastActivity {
		s.Use = wire.Work
	}
	for len(p) > 0 {
		p = t.replies.follow(p)
		if t.replies.hasData && t.answered < t.lastBlocking && !t.lost {
			s.Use = wire.Work
		}
		if t.replies.between() && !t.lost {
			t.replied()
		}
	}
	return s
}

// State implements wire.Tracker. A blocked command waits for others, as a subscriber does.
func (t *tracker) State() wire.State {
	switch {
	case t.opaque, t.lost:
		return wire.Unknown
	case t.answered < min(t.lastWork, t.sent) && t.answered >= t.lastBlocking:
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
