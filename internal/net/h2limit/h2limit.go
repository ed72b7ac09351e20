// SPDX-License-Identifier: Apache-2.0

// Package h2limit limits HTTP/2 streams that no handler is serving and data that no handler has read. It only reads
// frame headers and window updates, and is unaware of sessions.
//
// net/http responds to some requests itself, such as those with a forbidden header. No handler can count those
// requests, and a client that doesn't read the responses can keep hundreds of them in memory per connection.
package h2limit

import (
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// maxUnserved is how many open streams of a connection can be without a handler. That includes streams whose handler
	// is about to start, or has just returned.
	maxUnserved = 4
	// patience is how long a new stream waits for room. Then the connection fails.
	patience = 10 * time.Second
	// closedPoll is how often a waiting stream checks whether the socket below has been closed.
	closedPoll = 20 * time.Millisecond
)

// The framing of RFC 9113, sections 3.4, 4.1 and 6.
const (
	prefaceLength   = 24
	headerLength    = 9
	incrementLength = 4

	typeData         = 0
	typeHeaders      = 1
	typeRSTStream    = 3
	typeGoAway       = 7
	typeWindowUpdate = 8

	flagEndStream = 1
)

var errUnserved = errors.New("the client isn't reading the responses to its invalid requests")

// Conn is the server's side of an HTTP/2 connection, above TLS. Read holds a new stream back while too many have no
// handler. One goroutine may read while another one writes.
type Conn struct {
	net.Conn
	patience time.Duration
	in, out  frames
	changed  chan struct{} // has room for one: a new stream may fit now

	mu        sync.Mutex // guards the fields below
	open      map[uint32]struct{}
	newest    uint32 // the ID of the client's last stream
	handlers  int
	unsent    []func() // from EndUnflushed, the oldest first
	goingAway bool     // the server ignores new streams
	bodies    bodies
}

// New returns a Conn for a connection from which nothing has been read. Each handler must call Begin and End.
func New(c net.Conn) *Conn {
	return &Conn{Conn: c, patience: patience, in: frames{skip: prefaceLength}, changed: make(chan struct{}, 1),
		open: map[uint32]struct{}{}}
}

// Begin says that a handler has started.
func (c *Conn) Begin() { c.change(func() { c.handlers++ }) }

// End says that a handler returns. It should have flushed its response.
func (c *Conn) End() { c.change(func() { c.handlers-- }) }

// EndUnflushed is End for a handler that leaves its response to the server, which saves a frame. Handlers do not know
// their streams. So the newest such handlers go on counting, as many as there are open streams. Sent is called when
// this one no longer counts, and must not block.
func (c *Conn) EndUnflushed(sent func()) {
	c.change(func() {
		c.handlers--
		c.unsent = append(c.unsent, sent)
	})
}

// Close ends all streams.
func (c *Conn) Close() error {
	c.change(func() {
		clear(c.open)
		c.bodies.close()
		c.goingAway = true
	})
	return c.Conn.Close()
}

func (c *Conn) change(apply func()) {
	c.mu.Lock()
	apply()
	sent := c.unsent[:max(len(c.unsent)-len(c.open), 0)]
	c.unsent = c.unsent[len(sent):]
	c.mu.Unlock()
	for _, f := range sent {
		f()
	}
	wait.Wake(c.changed)
}

// Read returns at most one part of a frame, so that the server has all earlier streams while a new one waits.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), c.in.partLeft())])
	switch h, complete := c.in.advance(p[:n]); {
	case complete && h.kind == typeRSTStream:
		c.change(func() { delete(c.open, h.stream) })
	case complete && h.kind == typeHeaders && !c.awaitRoom(h.stream):
		return 0, errUnserved
	case complete && h.kind == typeData && !c.awaitMemory(h.length):
		return 0, net.ErrClosed
	}
	return n, err
}

// awaitRoom returns false after c.patience, and if the socket has been closed.
func (c *Conn) awaitRoom(stream uint32) bool {
	for began := time.Now(); !c.admit(stream); {
		select {
		case <-c.changed:
		case <-time.After(closedPoll):
			if c.SetReadDeadline(time.Time{}) != nil { // the HTTP/2 server has no deadline for reads
				return false
			}
		}
		if time.Since(began) >= c.patience {
			return false
		}
	}
	return true
}

// admit returns false if a HEADERS frame opens a stream for which there is no room.
func (c *Conn) admit(stream uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if stream <= c.newest || c.goingAway {
		return true
	}
	if len(c.open)-c.handlers-len(c.unsent) >= maxUnserved {
		return false
	}
	c.open[stream], c.newest = struct{}{}, stream
	return true
}

// Write notes the streams that the server ends.
func (c *Conn) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), c.out.partLeft())
		switch h, complete := c.out.advance(rest[:n]); {
		case complete && h.kind == typeGoAway:
			c.change(func() { c.goingAway = true })
		case complete && h.kind == typeWindowUpdate && h.stream == 0:
			c.change(func() { c.bodies.windowUpdated(h.increment) })
		case complete && h.endsStream():
			c.change(func() { delete(c.open, h.stream) })
		}
		rest = rest[n:]
	}
	return c.Conn.Write(p)
}

type frameHeader struct {
	kind, flags byte
	stream      uint32
	length      int
	increment   int // only of a WINDOW_UPDATE
}

func (h frameHeader) endsStream() bool {
	return h.kind == typeRSTStream || (h.kind == typeData || h.kind == typeHeaders) && h.flags&flagEndStream != 0
}

// frames follows one direction of a connection. Its parts are the headers of frames, and what lies between them.
type frames struct {
	skip   int // bytes before the next header
	header [headerLength + incrementLength]byte
	filled int // bytes of header
}

// partLeft returns the bytes until the end of the present part.
func (f *frames) partLeft() int {
	if f.skip > 0 {
		return f.skip
	}
	return f.wanted() - f.filled
}

// wanted returns the length of the present header. The increment of a WINDOW_UPDATE counts as a part of it.
func (f *frames) wanted() int {
	if f.filled >= headerLength && [4]byte(f.header[:]) == [4]byte{0, 0, incrementLength, typeWindowUpdate} {
		return len(f.header)
	}
	return headerLength
}

// advance takes at most partLeft bytes. It returns true if they complete a header.
func (f *frames) advance(p []byte) (_ frameHeader, complete bool) {
	if f.skip > 0 {
		f.skip -= len(p)
		return frameHeader{}, false
	}
	f.filled += copy(f.header[f.filled:], p)
	if f.filled < f.wanted() {
		return frameHeader{}, false
	}
	h := &f.header
	length := int(h[0])<<16 | int(h[1])<<8 | int(h[2])
	f.skip = headerLength + length - f.filled
	f.filled = 0
	return frameHeader{kind: h[3], flags: h[4], stream: binary.BigEndian.Uint32(h[5:]) &^ (1 << 31),
		length: length, increment: int(binary.BigEndian.Uint32(h[headerLength:]))}, true
}
