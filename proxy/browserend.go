// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/session"
)

// causeOfRead returns what the error of a read says about the end of a browser's connection, or nil if the proxy has
// closed the socket. ClosedBy is the reason for a close or a reset by the peer, as in a relay.
func causeOfRead(err error, closedBy session.Reason, peer string) *cause {
	switch {
	case err == nil, errors.Is(err, net.ErrClosed):
		return nil
	case err == io.EOF:
		return &cause{closedBy, nil}
	case errors.Is(err, syscall.ECONNABORTED):
		return &cause{session.ReasonDestroyed, err}
	case isReset(err), errors.Is(err, io.ErrUnexpectedEOF):
		return &cause{closedBy, err}
	}
	return &cause{session.ReasonRelayError, fmt.Errorf("%s: %w", peer, err)}
}

// ClientEnded implements web.Gateway.
func (b *browser) ClientEnded(err error, upgraded bool) {
	end := causeOfRead(err, session.ReasonClientClosed, "client")

	b.state.Lock()
	defer b.state.Unlock()

	// An upgraded connection passes the application's end on, so the client's end only follows it. Any other connection
	// outlives its upstream connections.
	if upgraded && !end.isDestroyed() {
		for up := range b.upstreams {
			if up.cause() != nil {
				return
			}
		}
	}
	if b.byClient == nil {
		b.byClient = end
	}
}

// finalCause returns why a closed connection ended. Own is as in Closed.
func (b *browser) finalCause(own session.Reason) cause {
	b.mu.Lock()
	outside := b.cause
	b.mu.Unlock()
	if outside != nil {
		return *outside
	}
	if b.sockets.isEnding() {
		return *causeAborted
	}

	b.state.Lock()
	defer b.state.Unlock()
	switch {
	case b.byUpstream.isDestroyed():
		return *b.byUpstream
	case b.byClient.isDestroyed():
		return *b.byClient
	case own != "": // the client may have closed first, but only because it was asked to
		return cause{reason: own}
	case b.byClient != nil:
		return *b.byClient
	case b.byUpstream != nil:
		return *b.byUpstream
	}
	return cause{reason: session.ReasonClientClosed} // it asked for the close
}

// isDestroyed is false for nil.
func (c *cause) isDestroyed() bool { return c != nil && c.reason == session.ReasonDestroyed }
