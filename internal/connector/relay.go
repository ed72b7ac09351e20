// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
)

// lastMessageTime is how long a short message may take that has arrived just before a reset.
const lastMessageTime = 250 * time.Millisecond

// relay moves one connection between a member and a server. Package dialout says how the member ends its stream. Both
// sockets are reset unless both streams are complete, also if the process dies.
type relay struct {
	member  *tls.Conn
	server  stream
	request dialout.Request

	open      atomic.Int32 // streams that are not complete
	answered  atomic.Bool  // the server's stream is complete
	drained   atomic.Bool  // nothing more will be written to the member
	unwritten atomic.Int32 // bytes of the present write to the server

	// The kernel reports a reset once. If a write gets that error, reads get an end of the stream.
	writing  sync.Mutex // held during a write to the server
	writeErr error
}

func newRelay(member *tls.Conn, server stream, request dialout.Request) *relay {
	r := &relay{member: member, server: server, request: request}
	r.open.Store(2)
	return r
}

// run answers the request, and relays until the end. Its error is one of this host.
func (r *relay) run(ctx context.Context, resets *resets, isTracked bool) error {
	defer r.close()
	defer context.AfterFunc(ctx, r.cut)()
	for _, tcp := range r.sockets() {
		_, _ = tcp.SetLinger(0), tcpstate.KeepAlive(tcp) // fail on a closed socket only
	}
	states := func() []tcpstate.State { return []tcpstate.State{tcpstate.Of(r.member), tcpstate.Of(r.server)} }
	defer tcpstate.WatchPause(r.request.Pause, states, r.close)()
	stop, err := resets.watch(tcpstate.Socket(r.member), r.sessionEnded)
	defer stop()
	answer := dialout.Answer{Server: r.server.RemoteAddr().String(), Tracked: isTracked}
	if err != nil || dialout.Send(r.member, answer) != nil {
		return err
	}
	var other sync.WaitGroup
	other.Go(r.toMember)
	r.toServer()
	other.Wait()
	return nil
}

func (r *relay) sockets() []*net.TCPConn {
	if tcp := tcpstate.Socket(r.server); tcp != nil {
		return []*net.TCPConn{tcp, tcpstate.Socket(r.member)}
	}
	return []*net.TCPConn{tcpstate.Socket(r.member)}
}

func (r *relay) close() {
	r.server.Close()
	closeNow(r.member)
}

// cut is close by the connector's own decision. A database's socket stays open a little longer, because a pooler
// ignores the cancel for a client that has gone. Not with unsent bytes, which could begin a statement after the cancel.
func (r *relay) cut() {
	if r.request.Database && tcpstate.Of(r.server).Unacknowledged == 0 {
		if held, err := r.server.File(); err == nil {
			time.AfterFunc(cancelTime, func() { held.Close() })
		}
	}
	r.close()
}

// sessionEnded handles a reset of the member. What waits for the server is dropped.
func (r *relay) sessionEnded() {
	server := tcpstate.Of(r.server)
	waiting := tcpstate.Of(r.member).Unread + int(r.unwritten.Load()) + server.Unacknowledged

	// No last message can follow a complete stream, and a statement could commit during the wait for one.
	onlyAnswerIsDue := r.request.Database && r.open.Load() == 1 && !r.answered.Load()

	switch {
	case !r.request.AwaitsClose && r.answered.Load() && resetFollowedFIN(tcpstate.Socket(r.member)):
		// The connection was complete, and the member's kernel has forgotten it before a slow server has read all.
	case waiting >= tcpstate.Backlog, server.PeerFull, onlyAnswerIsDue:
		r.close()
	default:
		time.AfterFunc(lastMessageTime, r.close) // toServer is usually faster
	}
}

// complete notes a complete stream. After the second one, it closes both sockets in order.
func (r *relay) complete() {
	if r.open.Add(-1) == 0 {
		if r.request.AwaitsClose { // nothing can take back what a closed socket still holds
			r.awaitServer()
		}

		for _, tcp := range r.sockets() {
			_ = tcp.SetLinger(-1) // fails on a closed socket only
		}
		r.server.Close()

		// The kernel would answer a filler for a closed socket with a reset, and drop what it has not delivered.
		tcpstate.AwaitDelivery(func() (tcpstate.State, bool) { return tcpstate.Of(r.member), false })
		r.close()
	}
}

// awaitServer returns when the server's host has all that was written, or the socket is closed.
func (r *relay) awaitServer() {
	tcpstate.AwaitDelivery(func() (tcpstate.State, bool) { return tcpstate.Of(r.server), false })
}

func (r *relay) toServer() {
	readErr, writeErr := copyFromMember(r, r.member)
	if readErr == io.EOF || r.request.Database && r.isFIN(readErr) {
		if writeErr = r.server.CloseWrite(); writeErr == nil {
			r.complete()
			_, readErr = r.member.NetConn().Read(make([]byte, filler.MinRead)) // waits for a FIN
		}
		if r.isFIN(readErr) && writeErr == nil && (r.request.Database || r.answered.Load()) {
			return // toMember goes on
		}
	}
	switch {
	case writeErr != nil:
		r.resetMember()
	case r.isFIN(readErr):
		r.awaitServer()
	}
	r.close()
}

// isFIN reports whether a read from the member has met a FIN, and not a reset that a write has met before.
func (r *relay) isFIN(err error) bool {
	return errors.Is(err, errClientGone) && !tcpstate.Of(r.member).Closed
}

// Write writes to the server.
func (r *relay) Write(p []byte) (n int, err error) {
	r.unwritten.Store(int32(len(p)))
	defer r.unwritten.Store(0)
	r.writing.Lock()
	defer r.writing.Unlock()
	n, r.writeErr = r.server.Write(p)
	return n, r.writeErr
}

// causeOfEnd returns why the server's stream has ended, after a read has got io.EOF. That is io.EOF, unless a write has
// taken a reset or a timeout from the socket.
func (r *relay) causeOfEnd() error {
	if !tcpstate.Of(r.server).Closed {
		return io.EOF
	}
	r.writing.Lock() // no write blocks on such a socket
	defer r.writing.Unlock()

	if r.writeErr == nil || errors.Is(r.writeErr, syscall.EPIPE) { // that follows a FIN
		return io.EOF
	}
	return r.writeErr
}

func (r *relay) toMember() {
	readErr, writeErr := copyToMember(r.member, r.server)
	if readErr == io.EOF {
		readErr = r.causeOfEnd()
	}

	resetCountsAsEnd := r.request.Passthrough && errors.Is(readErr, syscall.ECONNRESET)
	if readErr == io.EOF || resetCountsAsEnd {
		r.answered.Store(true)
		readErr, writeErr = nil, r.member.CloseWrite()
	}
	r.drained.Store(true)
	switch {
	case readErr != nil:
		r.resetMember()
	case writeErr == nil:
		r.complete()
	}
}

// resetMember passes on a reset of the server, after the server's last bytes.
func (r *relay) resetMember() {
	tcpstate.AwaitDelivery(func() (tcpstate.State, bool) {
		more := !r.drained.Load() // first, so that the state includes the last write
		return tcpstate.Of(r.member), more
	})
	r.close()
}
