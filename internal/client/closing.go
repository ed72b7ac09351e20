// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// resetOnClose says whether the close of a connection resets it, also at the death of this process. The peer then sees
// an error, and not the end of a stream.
func resetOnClose(conn net.Conn, reset bool) {
	linger := -1
	if reset {
		linger = 0
	}
	if tcp := tcpstate.Socket(conn); tcp != nil {
		_ = tcp.SetLinger(linger) // fails on a closed socket only
	}
}

// resetNow closes a connection with a reset.
func resetNow(conn net.Conn) {
	resetOnClose(conn, true)
	_ = conn.Close()
}

// unacknowledged returns the bytes of a connection that its TCP peer has not confirmed, or 0 if that is unknown.
func unacknowledged(conn net.Conn) int64 { return int64(tcpstate.Of(conn).Unacknowledged) }

// awaitDelivery returns when a reset would drop nothing that was written to a connection, or when ctx is done.
func awaitDelivery(ctx context.Context, conn net.Conn) {
	tcpstate.AwaitDelivery(func() (tcpstate.State, bool) {
		s := tcpstate.Of(conn)
		s.Closed = s.Closed || ctx.Err() != nil
		return s, false
	})
}

// closeBroken closes a local connection whose tunnel has failed or was refused, without losing the last bytes for the
// program.
//
// A reset keeps the program from taking the stream for complete. Clients of a framed protocol need none. It would make
// their write fail, and they would never read why the connection has ended.
func (a *Agent) closeBroken(ctx context.Context, local *localConn, protocol string, why error) {
	defer local.Close()
	if _, unexplained := why.(*brokenError); !unexplained { // the user waits for the reason
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, deliverTimeout)
		defer cancel()
	}
	switch {
	case protocol == "ssh" && !local.snapshot().answered:
		_, _ = local.Conn.Write(a.sshRefusal(why)) // the program may be gone
		discardInput(local.Conn, deliverTimeout)   // ssh closes when it has read the reason
	case programsFor(protocol).framed:
		a.explainToPostgres(local, protocol, why)
		_ = local.CloseWrite()
		discardInput(local.Conn, writePause) // unread input would cause a reset
		resetOnClose(local.Conn, false)
		return
	default:
		local.awaitDelivery(ctx)
	}
	resetOnClose(local.Conn, true)
}

// discardInput reads until a program closes or pauses.
func discardInput(local net.Conn, pause time.Duration) {
	until := time.Now().Add(deliverTimeout)
	for buf := make([]byte, 32<<10); time.Now().Before(until); {
		_ = local.SetReadDeadline(time.Now().Add(pause))
		if _, err := local.Read(buf); err != nil {
			return
		}
	}
}
