// SPDX-License-Identifier: Apache-2.0

package redis

import "bytes"

// Most commands have one reply. A subscription has one for each channel, subscribers and monitors get messages that look
// like replies, and CLIENT REPLY turns replies off. The server can refuse each of these changes.

// maxChanges limits the changes that wait for their replies.
const maxChanges = 1 << 14

// change is a command that changes how the server replies.
type change struct {
	number   int   // of the command; for one without a reply, of the next command that has one
	channels int32 // that the server has yet to confirm; 0 stands for all
	kind     kind
}

// modes is what the server sends besides one reply for each command.
type modes struct {
	changes []change // the oldest first

	channels, patterns, shards int  // subscriptions
	listsArePushes             bool // a subscriber with RESP 2
	monitoring                 bool
}

// silences notes a command, and reports whether CLIENT REPLY suppresses its reply.
func (t *tracker) silences(command kind) bool {
	skipped := t.skipsReply
	t.skipsReply = command == replySkip
	switch command {
	case replyOn:
		t.repliesOff, skipped = false, false
	case reset:
		t.repliesOff = false
	case replyOff:
		t.repliesOff = true
	}
	return skipped || t.skipsReply || t.repliesOff
}

// expect notes a change that has been sent. In a transaction or without replies, its effect depends on the version.
func (t *tracker) expect(c change, silent bool) {
	switch n := len(t.changes); {
	case t.inMulti, silent && c.kind < replyOff, n == maxChanges:
		t.lost = true
	case !silent || n == 0 || t.changes[n-1].number != c.number:
		t.changes = append(t.changes, c)
	}
}

// due returns the kind of the change that the next reply is about, or ordinary.
func (t *tracker) due() kind {
	if len(t.changes) > 0 && t.changes[0].number == t.answered+1 {
		return t.changes[0].kind
	}
	return ordinary
}

// replied notes a complete reply or message.
func (t *tracker) replied() {
	r := &t.replies
	push := r.typ == '>' || t.monitoring && r.typ == '+' && r.stamped ||
		t.listsArePushes && r.typ == '*' && string(r.label()) != "pong\r\n"
	confirms := bytes.HasSuffix(r.label(), []byte("subscribe\r\n"))
	if push && !confirms {
		return
	}
	if t.due() >= replyOff {
		t.lost = r.typ == '-' // the refusal of CLIENT REPLY, or of the next command
		t.changes = t.changes[1:]
	}
	due := t.due()
	switch {
	case confirms && (push || due == subscription):
		left := t.countSubscriptions(r)
		if due != subscription || !t.changes[0].confirm(left) {
			return
		}
	case t.answered == t.sent, due == monitor && t.monitoring: // the server ignores a second MONITOR
		t.lost = true
		return
	case due == monitor:
		t.monitoring = r.typ == '+'
	case due == reset && r.typ == '+':
		t.modes = modes{changes: t.changes}
	}
	if due != ordinary {
		t.changes = t.changes[1:]
	}
	t.answered++
}

// countSubscriptions takes a confirmation, and returns how many subscriptions of its sort the connection has.
func (m *modes) countSubscriptions(r *replies) (n int) {
	switch string(r.label()) {
	case "ssubscribe\r\n", "sunsubscribe\r\n":
		n = r.last
		m.shards = n
	case "psubscribe\r\n", "punsubscribe\r\n":
		n = r.last - m.channels
		m.patterns = n
	default:
		n = r.last - m.patterns
		m.channels = n
	}
	m.listsArePushes = r.typ == '*' && m.channels+m.patterns+m.shards > 0
	return n
}

// confirm counts a confirmation that leaves some subscriptions, and reports whether it is the command's last one.
func (c *change) confirm(left int) bool {
	if c.channels == 0 {
		return left == 0
	}
	c.channels--
	return c.channels == 0
}
