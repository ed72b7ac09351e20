// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// The ends of a connection.
const (
	client = 0
	server = 1
)

// script says what both ends do. Its direct result does not depend on timing.
type script struct {
	ending string
	steps  [2][]step
	broken bool // an end sees an error, also directly
}

type step struct {
	action action
	n      int // bytes or milliseconds
}

type action string

const (
	send       action = "send"
	sendBeside action = "send-and-shut-beside" // while the next steps go on
	flood      action = "flood"                // send until that fails
	read       action = "read"
	readAll    action = "read-all"
	slowDown   action = "slow-down" // all further reads
	sleep      action = "sleep"
	outage     action = "outage" // of the network, while the next steps go on
	shut       action = "shut"
	settle     action = "settle" // wait until the peer's kernel has all bytes
	reset      action = "reset"  // otherwise an end closes after its last step
)

// newScript returns some turns of a conversation, and one of the ways to end it.
func newScript(seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 0))
	var s script
	add := func(end int, steps ...step) { s.steps[end] = append(s.steps[end], steps...) }
	size := func() int {
		return 1 + r.IntN([]int{1, 200, 200, 20_000, 20_000, 300_000, 300_000, 3_000_000}[r.IntN(8)])
	}
	disturb := func(end int) {
		switch n := r.IntN(200); {
		case n < 30:
			add(end, step{sleep, r.IntN(150)})
		case n < 60:
			add(end, step{slowDown, 1 + r.IntN(3)})
		case n < 61:
			add(end, step{sleep, 5500}) // longer than crypto/tls waits to send close_notify
		}
	}
	turn := func(from int) {
		n := size()
		disturb(from)
		disturb(1 - from)
		add(from, step{send, n})
		add(1-from, step{read, n})
	}
	if r.IntN(30) == 0 { // two turns follow, because nothing repeats a lost reset
		add(client, step{outage, 100 + r.IntN(400)})
		turn(client)
		turn(server)
	}
	for range r.IntN(3) {
		turn(r.IntN(2))
	}
	a := r.IntN(2)
	b, all := 1-a, step{action: readAll}
	endings := []string{"half-close", "send and close", "both at once", "early answer", "reset", "write after close"}
	s.ending = endings[r.IntN(len(endings))]
	disturb(b)
	switch s.ending {
	case "half-close":
		add(a, step{send, size()}, step{action: shut}, all)
		add(b, all, step{send, size()})
	case "send and close":
		add(a, step{send, size()})
		add(b, all)
	case "both at once":
		add(a, step{sendBeside, size()}, all)
		add(b, step{sendBeside, size()}, all)
	case "early answer":
		add(a, step{read, size()}, step{send, 1 + size()%20_000}, step{action: settle})
		add(b, step{action: flood}, all)
		s.broken = true
	case "reset": // not as the first step, which would race with the peer's connect
		turn(b)
		add(a, step{send, size()}, step{action: settle}, step{action: reset})
		disturb(b)
		add(b, all)
		s.broken = true
	case "write after close":
		add(a, step{send, size()})
		add(b, all, step{action: flood})
		s.broken = true
	}
	return s
}

func (s script) has(end int, a action) bool {
	return slices.ContainsFunc(s.steps[end], func(s step) bool { return s.action == a })
}

// outcome is what one end has seen.
type outcome struct {
	Received              int
	Garbled, Failed, Hung bool
}

// pattern is the content of all streams. Its period divides no buffer size.
const period = 65_521

var pattern = func() []byte {
	p := make([]byte, period)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	return append(p, p...)
}()

// maxFlood is far more than all buffers on the way hold.
const maxFlood = 4 << 30

// player plays the steps of one end.
type player struct {
	stream
	line  *netfault.Line
	sent  int
	delay time.Duration
	seen  outcome
	err   error // the first one
}

func (p *player) play(steps []step) {
	_ = p.SetDeadline(time.Now().Add(2 * kit.Patience))
	var beside errgroup.Group
	for _, s := range steps {
		milliseconds := time.Duration(s.n) * time.Millisecond
		switch s.action {
		case send:
			p.note(p.send(s.n))
		case sendBeside:
			beside.Go(func() error { return errors.Join(p.send(s.n), p.CloseWrite()) })
		case flood:
			p.note(p.send(maxFlood))
		case read:
			p.note(p.read(s.n))
		case readAll:
			if err := p.read(maxFlood); err != io.EOF {
				p.note(err)
			}
		case slowDown:
			p.delay = milliseconds
		case sleep:
			time.Sleep(milliseconds)
		case outage:
			time.AfterFunc(milliseconds, p.line.Pause())
		case shut:
			p.note(p.CloseWrite())
		case settle:
			p.note(p.settle())
		case reset:
			p.reset()
		}
	}
	p.note(beside.Wait())
	p.note(p.finish())
}

func (p *player) note(err error) {
	p.err = cmp.Or(p.err, err)
	p.seen.Failed = p.err != nil
	p.seen.Hung = p.seen.Hung || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

func (p *player) send(n int) error {
	for end := p.sent + n; p.sent < end; {
		written, err := p.Write(pattern[p.sent%period:][:min(end-p.sent, period)])
		if err != nil {
			return err
		}
		p.sent += written
	}
	return nil
}

func (p *player) read(n int) error {
	buf, seen := make([]byte, period), &p.seen
	for end := seen.Received + n; seen.Received < end; time.Sleep(p.delay) {
		got, err := p.Read(buf[:min(end-seen.Received, period)])
		seen.Garbled = seen.Garbled || !bytes.HasPrefix(pattern[seen.Received%period:], buf[:got])
		seen.Received += got
		if err != nil && seen.Received < end {
			return err
		}
	}
	return nil
}
