// SPDX-License-Identifier: Apache-2.0

// Package ssh distinguishes a user's activity on an SSH connection from keep-alives. SSH is encrypted, so the package
// only has the size and timing of the data to go by. It never modifies the data.
//
// A keep-alive is a single small request from either side, with a smaller reply. These count as activity:
//
//   - more data from the client than a keep-alive contains: an upload, or pasted text;
//   - several packets from the client within a second: typing;
//   - a key with its echo, or with more output than a keep-alive contains;
//   - requests that repeat within four seconds: a job, for example in a forwarded port;
//   - the client's acknowledgment of a download.
package ssh

import (
	"bytes"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/heartbeat"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// exchangeTime is how long an exchange lasts. OpenSSH sends at most one keep-alive a second.
	exchangeTime = 900 * time.Millisecond
	// maxKeepAlive is the size of a keep-alive and a reply together, with the longest MAC.
	maxKeepAlive = 200
	// maxKey is the size of a packet with a few keys, with a MAC of 16 bytes. A keep-alive then has 52.
	maxKey = 44
	// bareReply is the size of the reply to a keep-alive with OpenSSH's default cipher. Packets with data are larger.
	bareReply = 28
	// replySaving is the least by which the reply to a keep-alive is smaller than the request, without compression.
	replySaving = 16
	// maxPackets is how many packets one side sends for keep-alives in a row: a request and a reply.
	maxPackets = 2
	// downloadRate is the least rate of a download, in bytes a second. A forgotten top(1) is slower.
	downloadRate = 4 << 10
	// ackTime is how long a client can take to acknowledge a download. OpenSSH does so about every 100 KB.
	ackTime = time.Minute
	// offerSize is the part of the client's stream that has its offer of algorithms, in clear text.
	offerSize = 4 << 10
)

// Tracker implements wire.Tracker.
type Tracker struct {
	fromClient int
	compressed bool // a keep-alive is then as small as a key

	opened time.Time // the other times count from it

	began    time.Duration  // of the present exchange
	packets  int            // from the client in it
	request  int            // the size of the first of them, if the client has begun the exchange
	response int            // bytes from the server in it
	bare     bool           // it has a bareReply, so it is a keep-alive at any pace
	pace     heartbeat.Pace // of the earlier exchanges

	download      heartbeat.Transfer
	downloadUntil time.Duration // until then, a packet of the client acknowledges a download
	unanswered    int           // packets from the server since the last one of the client
}

// NewTracker returns the Tracker for a new connection.
func NewTracker() *Tracker {
	return &Tracker{opened: time.Now(), download: heartbeat.Transfer{Rate: downloadRate}}
}

// FromClient implements wire.Tracker.
func (t *Tracker) FromClient(p []byte) wire.Step {
	if t.fromClient < offerSize {
		t.fromClient += len(p)
		t.compressed = t.compressed || prefersCompression(p)
	}

	now := time.Since(t.opened)
	quick := t.advance(now)
	if t.packets == 0 && t.response == 0 {
		t.request = len(p)
	}
	t.packets++
	t.unanswered = 0

	s := wire.Step{Pass: len(p)}
	switch {
	case quick, len(p) > maxKeepAlive, t.packets > maxPackets:
		s.Use = wire.Work
		t.download.Restart(now)
	case now < t.downloadUntil:
		s.Use = wire.Work
		t.downloadUntil = 0
	}
	return s
}

// prefersCompression looks for the list of compression methods in SSH_MSG_KEXINIT (RFC 4253, section 7.1).
func prefersCompression(p []byte) bool {
	before, _, ok := bytes.Cut(p, []byte("zlib"))
	return ok && !bytes.HasSuffix(before, []byte("none,"))
}

// FromServer implements wire.Tracker.
func (t *Tracker) FromServer(p []byte) wire.Step {
	now := time.Since(t.opened)
	quick := t.advance(now)
	t.response += len(p)
	t.bare = t.bare || len(p) == bareReply
	t.unanswered++
	if t.download.Add(now, len(p)) {
		t.downloadUntil = now + ackTime
	}

	echo := !t.compressed && t.request <= maxKey && t.response > t.request-replySaving
	output := t.response > 2*t.request+replySaving // the server's keep-alive can cross the client's
	s := wire.Step{Pass: len(p)}
	switch {
	case quick, t.request > 0 && (echo || output):
		s.Use = wire.Work
		t.download.Restart(now)
	case len(p) > maxKeepAlive, t.unanswered > maxPackets:
		s.Use = wire.Push
	}
	return s
}

// advance begins a new exchange if the last one is over. It reports whether that one belongs to a job which has not
// paused since.
func (t *Tracker) advance(now time.Duration) (quick bool) {
	if now-t.began < exchangeTime {
		return false
	}
	if t.packets > 0 && !t.bare {
		quick = t.pace.Add(t.began) && now-t.began < heartbeat.MinPeriod
	}

	t.began = now
	t.packets = 0
	t.request = 0
	t.response = 0
	t.bare = false
	return quick
}

// State implements wire.Tracker.
func (*Tracker) State() wire.State { return wire.Idle }

// Goodbye implements wire.Tracker.
func (*Tracker) Goodbye(wire.Notice) []byte { return nil }

// Running implements wire.Tracker.
func (*Tracker) Running() (int, wire.Cancel) { return 0, nil }
