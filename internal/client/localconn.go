// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/client/portrefusal"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// localConn is a program's connection to a local port. It notes what the program has sent. After the program has closed
// it, writes are discarded, so that the program's last bytes still reach the service. One goroutine may read while
// another one writes.
type localConn struct {
	net.Conn
	deaf    context.Context // done when a write has failed
	setDeaf func()
	cut     atomic.Bool // the user has closed the port while the program held the connection

	input      readAhead  // of Conn
	output     io.Writer  // to Conn
	linuxRules bool       // tcpstate knows the socket, and a reset keeps its input: see readAhead
	probed     []byte     // what probe has read
	pages      *pageGuard // nil if the service needs none

	writing sync.Mutex // held until the state has the result of a write

	mu    sync.Mutex // guards state
	state localState
}

// localState is what has happened on a localConn.
type localState struct {
	sent       int64 // bytes from the program
	unanswered int64 // those since the last bytes that the program got
	answered   bool  // the program has got bytes
	replied    bool  // it has got some after it had sent some
	reading    bool  // a read waits for the program
	end        error // nil while the program can send; io.EOF after a complete stream
	reset      bool  // the program has reset the connection before the end of its stream

	heard time.Time // when the service has last sent something
	late  int64     // bytes from the service after the end of the program's stream

	lastAnswer [portrefusal.PostgresTail]byte // the last bytes that the program has got
	toldOfEnd  bool                           // an answer has looked like the end of the session: see mayTellOfEnd
}

// mayReportProgress reports whether the service may still be reading a large upload, and says so now and then. Its
// answers then do not show that it has read everything. Many late bytes are a download instead.
func (s localState) mayReportProgress() bool {
	return s.end == io.EOF && s.sent >= backlogBytes && s.late < backlogBytes && time.Since(s.heard) < progressPause
}

// downloads reports whether the service has sent far more since the program's end than an echo of its last bytes.
func (s localState) downloads() bool { return s.late > backlogBytes+4*s.unanswered }

// endsWithGoodbye reports whether only a last message such as QUIT is unanswered. A server may close without reading it.
func (s localState) endsWithGoodbye(framed bool) bool {
	return s.end == io.EOF && s.unanswered <= goodbyeBytes && (framed && s.answered || s.replied && s.unanswered > 0)
}

// busy reports whether bytes of the program may wait to be passed on.
func (s localState) busy() bool { return !s.reading && s.end == nil }

var errLocalReset = errors.New("the program reset its connection")

// maxUnsent limits what the kernel queues for a program that reads slowly. By default it queues megabytes, which the
// program would keep receiving for seconds after a kill.
const maxUnsent = 16 << 10

func newLocalConn(c net.Conn) *localConn {
	tcpstate.LimitUnsent(c, maxUnsent)

	raw := wrapRaw(c)
	deaf, setDeaf := context.WithCancel(context.Background())
	return &localConn{Conn: c, deaf: deaf, setDeaf: setDeaf, input: readAhead{conn: raw}, output: raw,
		linuxRules: tcpstate.Known}
}

func (c *localConn) snapshot() localState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *localConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	c.state.reading = true
	c.mu.Unlock()
	n, err := c.input.Read(p)
	if refusal := c.pages.check(p[:n], &c.input); refusal != nil {
		n, err = 0, refusal
	}
	if err == io.EOF && tcpstate.Of(c.Conn).Closed { // a write may just have got the reset, and cannot block now
		c.writing.Lock()
		defer c.writing.Unlock()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.state
	if err == io.EOF && s.reset { // the kernel reports a reset only once
		err = errLocalReset
	}
	s.sent += int64(n)
	s.unanswered += int64(n)
	s.reading, s.end = false, err
	return n, err
}

func (c *localConn) readArrived(p []byte) (int, error) {
	if !c.input.hasSaved() && !tcpstate.HasInput(c.Conn) {
		return 0, nil
	}
	return c.Read(p)
}

// Write never fails.
func (c *localConn) Write(p []byte) (int, error) {
	deaf := hasHappened(c.deaf)
	c.mu.Lock()
	c.state.heard = time.Now()
	c.state.toldOfEnd = c.state.toldOfEnd || mayTellOfEnd(p)
	if c.state.end != nil {
		c.state.late += int64(len(p))
	} else if !deaf { // before the write, which can make the program send more
		c.state.answered, c.state.replied, c.state.unanswered = true, c.state.sent > 0, 0
		shiftIn(c.state.lastAnswer[:], p)
	}
	c.mu.Unlock()
	if deaf {
		return len(p), nil
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.linuxRules {
		tcpstate.AwaitRoom(c.Conn)
	}
	endSaved := !c.linuxRules && c.input.save() == io.EOF
	if _, err := c.output.Write(p); err != nil {
		complete := endSaved || c.linuxRules && errors.Is(err, syscall.EPIPE) // EPIPE follows a complete stream
		c.mu.Lock()
		c.state.reset = c.state.end == nil && !complete
		c.mu.Unlock()
		c.setDeaf()
	}
	return len(p), nil
}

// shiftIn adds bytes to the end of last, and drops as many at its start.
func shiftIn(last, p []byte) {
	p = p[max(len(p)-len(last), 0):]
	kept := copy(last, last[len(p):])
	copy(last[kept:], p)
}

// CloseWrite never fails.
func (c *localConn) CloseWrite() error {
	_ = c.Conn.(closeWriter).CloseWrite() // the program may be gone
	return nil
}

// awaitDelivery returns when a reset would drop nothing that was written to the program, or when ctx is done.
func (c *localConn) awaitDelivery(ctx context.Context) {
	if c.linuxRules {
		awaitDelivery(ctx, c.Conn)
		return
	}
	if tcpstate.Draining(c.Conn).Unacknowledged == 0 && time.Since(c.snapshot().heard) > writePause {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, deliveryLimit)
	defer cancel()
	tcpstate.AwaitDelivery(func() (tcpstate.State, bool) {
		s := tcpstate.Draining(c.Conn)
		s.Closed = s.Closed || ctx.Err() != nil
		return s, false
	})

	// On Windows, a reset also drops what the program has received but not yet read.
	wait.For(ctx, writePause)
}

// probe finds out whether the program has sent anything on a connection that will not be served.
func (c *localConn) probe() {
	_ = c.SetReadDeadline(time.Now().Add(writePause)) // fails on a closed connection only
	first := make([]byte, 1)
	n, _ := c.Read(first) // the state has the error
	c.probed = first[:n]
}

// fromStart returns a connection that nothing but probe has read from, with all its bytes.
func (c *localConn) fromStart() net.Conn {
	return replayedConn{c.Conn, io.MultiReader(bytes.NewReader(c.probed), &c.input)}
}

type replayedConn struct {
	net.Conn
	input io.Reader
}

func (c replayedConn) Read(p []byte) (int, error) { return c.input.Read(p) }

// closedByProgram reports whether the program is known to have ended its stream, or closed its socket.
func (c *localConn) closedByProgram() bool {
	peer, err := peerOf(c.Conn)()
	return c.snapshot().end == io.EOF || peer.closed || errors.Is(err, errNoSocket)
}

// heldByProgram reports whether the program is known to have its socket still open.
func (c *localConn) heldByProgram() bool {
	peer, err := peerOf(c.Conn)()
	return kernelNamesOwner && err == nil && !peer.closed
}
