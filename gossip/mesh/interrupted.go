// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"io"

	"github.com/quic-go/quic-go"
)

var errEndedAtOnce = errors.New("closed immediately")

// Interrupted reports whether Dial or a stream failed because the peer hung up or its process was replaced, so that
// another attempt may succeed. It returns false for a peer that is silent or that refuses this node.
//
// A closing peer ends its streams, its links, and its socket at the same time, and any of those packets can be lost.
func Interrupted(err error) bool {
	if closed, ok := errors.AsType[*quic.ApplicationError](err); ok {
		return closed.ErrorCode == codeReplaced || closed.Remote && closed.ErrorCode == codeClosing
	}
	if e, ok := errors.AsType[*quic.TransportError](err); ok { // in the handshake
		return e.Remote && (e.ErrorCode == quic.ConnectionRefused || e.ErrorCode == quic.ApplicationErrorErrorCode)
	}
	if canceled, ok := errors.AsType[*quic.StreamError](err); ok {
		return canceled.Remote
	}
	_, reset := errors.AsType[*quic.StatelessResetError](err)
	return reset || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errEndedAtOnce)
}
