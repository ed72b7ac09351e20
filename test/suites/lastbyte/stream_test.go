// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A direction is one direction of a connection. Its frames contain the time of sending (CLOCK_BOOTTIME), their length, their number and
// filler. Both ends are in this process: the receiver checks each frame, and the sender knows the time of each byte.
type direction struct {
	mu       sync.Mutex
	sent     []frame
	received int64 // bytes
	err      error // the received data differs from the sent data
}

type frame struct {
	at  session.Instant
	end int64 // offset of the frame's end
}

const (
	frameHeader = 16
	maxFrame    = 64 << 10
)

// write sends a frame of n bytes.
func (l *direction) write(conn net.Conn, buf []byte, n int) error {
	l.mu.Lock()
	f := frame{at: now(), end: int64(n)}
	number := len(l.sent)
	if number > 0 {
		f.end += l.sent[number-1].end
	}
	l.sent = append(l.sent, f)
	l.mu.Unlock()
	binary.BigEndian.PutUint64(buf, uint64(f.at))
	binary.BigEndian.PutUint32(buf[8:], uint32(n))
	binary.BigEndian.PutUint32(buf[12:], uint32(number))
	_, err := conn.Write(buf[:n])
	return err
}

// reader checks the bytes of a direction.
type reader struct {
	direction *direction
	pending   []byte // of an incomplete frame
	number    int
}

// take adds bytes and returns the number of frames that they complete.
func (r *reader) take(b []byte) (whole int) {
	r.direction.mu.Lock()
	defer r.direction.mu.Unlock()
	r.direction.received += int64(len(b))
	r.pending = append(r.pending, b...)
	for len(r.pending) >= frameHeader && r.direction.err == nil {
		n := int(binary.BigEndian.Uint32(r.pending[8:]))
		if len(r.pending) < n {
			return whole
		}
		at, number := session.Instant(binary.BigEndian.Uint64(r.pending)), int(binary.BigEndian.Uint32(r.pending[12:]))
		if number != r.number || number >= len(r.direction.sent) || r.direction.sent[number].at != at || n < frameHeader {
			r.direction.err = fmt.Errorf("frame %d arrived as number %d, %d bytes", r.number, number, n)
			return whole
		}
		r.pending = r.pending[n:]
		r.number++
		whole++
	}
	return whole
}

// tally returns the bytes sent before the deadline, and the received bytes that were sent after it.
func (l *direction) tally(deadline session.Instant) (before, late int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.sent {
		if f.at > deadline {
			break
		}
		before = f.end
	}
	return before, max(0, l.received-before), l.err
}

// pace defines how an end sends.
type pace struct {
	min, max int           // size of a frame in bytes
	rest     time.Duration // minimum pause between two frames; the maximum is twice that
	answer   bool          // sends one frame for each received frame
	open     bool          // with answer: sends the first frame without waiting
	until    session.Instant
}

var (
	mute  = pace{}
	small = pace{min: frameHeader, max: 512, rest: 2 * time.Millisecond}
	large = pace{min: 8 << 10, max: maxFrame, rest: 15 * time.Millisecond}
	asks  = pace{min: frameHeader, max: 4 << 10, rest: time.Millisecond, answer: true, open: true}
	// The first frame answers the round's number.
	answers = pace{min: frameHeader, max: 8 << 10, rest: 100 * time.Microsecond, answer: true, open: true}
)

// end is one end of a connection.
type end struct {
	conn    net.Conn
	out, in *direction
	pace    pace
	rand    *rand.Rand

	stallFrom, stallTo session.Instant // does not read during this time

	came  chan struct{} // receives a value for each received frame
	ended chan struct{} // closed when reading fails
	at    session.Instant
	err   error
	wg    sync.WaitGroup
}

func (e *end) start() {
	e.came, e.ended = make(chan struct{}, 1<<16), make(chan struct{})
	e.wg.Go(e.receive)
	e.wg.Go(e.send)
}

// stop closes the connection and waits for its goroutines.
func (e *end) stop() {
	if e == nil {
		return
	}
	_ = e.conn.Close() // it has ended
	e.wg.Wait()
}

func (e *end) receive() {
	defer close(e.ended)
	r, buf := reader{direction: e.in}, make([]byte, maxFrame)
	for {
		if at := now(); at >= e.stallFrom && at < e.stallTo {
			time.Sleep(e.stallTo.Sub(at))
		}
		n, err := e.conn.Read(buf)
		if err != nil {
			e.at, e.err = now(), err
		}
		for range r.take(buf[:n]) {
			select {
			case e.came <- struct{}{}:
			default: // this end does not answer frames
			}
		}
		if err != nil {
			return
		}
	}
}

// send sends until an error, also after the deadline and after reading has failed.
func (e *end) send() {
	p, buf := e.pace, make([]byte, maxFrame)
	for first := true; p.max > 0; first = false {
		if p.answer && !(first && p.open) {
			select {
			case <-e.came:
			case <-e.ended:
				return
			}
		}
		if !first || !p.open {
			time.Sleep(p.rest + time.Duration(e.rand.Int64N(int64(p.rest))))
		}
		if p.until != 0 && now() >= p.until {
			return
		}
		if err := e.out.write(e.conn, buf, p.min+e.rand.IntN(p.max-p.min)); err != nil {
			return
		}
	}
}

// over reports whether this end has seen the session's end.
func (e *end) over() bool {
	select {
	case <-e.ended:
		return true
	default:
		return false
	}
}

// late returns the delay until this end saw the session's end, without the time when it did not read.
func (e *end) late(since session.Instant) time.Duration {
	if e.at >= e.stallTo {
		since = max(since, e.stallTo)
	}
	return e.at.Sub(since)
}
