// SPDX-License-Identifier: Apache-2.0

// Package ssh tells a person's use of an SSH connection from its keep-alives. SSH is encrypted, so it has only the
// sizes and times of the data to go by. It changes no byte.
//
// A keep-alive is a lone, small request of either side with a smaller reply. These are use:
//
//   - more data from the client than a keep-alive has: an upload, or pasted text;
//   - several packets from the client within a second: typing;
//   - a key with its echo, or with more output than keep-alives have;
//   - the client's acknowledgement of a download.
package ssh

import (
	"bytes"
	"time"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

const (
	// exchangeTime is how long an exchange lasts. OpenSSH sends at most one keep-alive a second.
	exchangeTime = 900 * time.Millisecond
	// maxKeepAlive is the size of a keep-alive and a reply together, with the longest MAC.
	maxKeepAlive = 200
	// maxKey is the size of a packet with a few keys, with a MAC of 16 bytes. A keep-alive then has 52.
	maxKey = 44
	// replySaving is the least by which the reply to a keep-alive is smaller than the request, without compression.
	replySaving = 16
	// maxPackets is how many packets one side sends for keep-alives in a row: a request and a reply.
	maxPackets = 2
	// downloadRate is the least rate of a download, in bytes a second. A forgotten top(1) is slower.
	downloadRate = 4 << 10
	// offerSize is the part of the client's stream that has its offer of algorithms, in clear text.
	offerSize = 4 << 10
)

// Tracker implements wire.Tracker.
type Tracker struct {
	fromClient int
	compressed bool // a keep-alive is then as small as a key

	began    time.Time // of the present exchange
	packets  int       // from the client in it
	request  int       // the size of the first of them, if the client has begun the exchange
	response int       // bytes from the server in it

	lastClient time.Time
	downloaded int // bytes from the server since lastClient
	unanswered int // packets from the server since lastClient
}

// FromClient implements wire.Tracker.
func (t *Tracker) FromClient(p []byte) wire.Step {
	if t.fromClient < offerSize {
		t.fromClient += len(p)
		t.compressed = t.compressed || prefersCompression(p)
	}
	now := time.Now()
	if t.beginExchange(now) {
		t.request = len(p)
	}
	t.packets++
	download := float64(t.downloaded) >= downloadRate*max(now.Sub(t.lastClient).Seconds(), 1)
	t.lastClient, t.downloaded, t.unanswered = now, 0, 0
	if len(p) > maxKeepAlive || t.packets > maxPackets || download {
		return wire.Step{Pass: len(p), Use: wire.Work}
	}
	return wire.Step{Pass: len(p)}
}

// prefersCompression looks for the list of compression methods in SSH_MSG_KEXINIT (RFC 4253, section 7.1).
func prefersCompression(p []byte) bool {
	i := bytes.Index(p, []byte("zlib"))
	return i >= 0 && !bytes.HasSuffix(p[:i], []byte("none,"))
}

// FromServer implements wire.Tracker.
func (t *Tracker) FromServer(p []byte) wire.Step {
	t.beginExchange(time.Now())
	t.response += len(p)
	t.downloaded += len(p)
	t.unanswered++
	echo := !t.compressed && t.request <= maxKey && t.response > t.request-replySaving
	output := t.response > 2*t.request+replySaving // the server's keep-alive can cross the client's
	s := wire.Step{Pass: len(p)}
	if t.request > 0 && (echo || output) {
		s.Use = wire.Work
	} else if len(p) > maxKeepAlive || t.unanswered > maxPackets {
		s.Use = wire.Push
	}
	return s
}

// beginExchange begins a new exchange if the last one is over, and reports that.
func (t *Tracker) beginExchange(now time.Time) bool {
	if now.Sub(t.began) < exchangeTime {
		return false
	}
	t.began, t.packets, t.request, t.response = now, 0, 0, 0
	return true
}

// State implements wire.Tracker.
func (*Tracker) State() wire.State { return wire.Idle }

// Goodbye implements wire.Tracker.
func (*Tracker) Goodbye(wire.Notice) []byte { return nil }

// Running implements wire.Tracker.
func (*Tracker) Running() (int, wire.Cancel) { return 0, nil }
