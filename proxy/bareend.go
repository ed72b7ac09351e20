// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"strings"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// MariaDB gives up a statement that waits for a table if its client has gone. It checks that below TLS, and takes
// any unread byte for a live client, also a close_notify. A client that dies sends none, so the proxy must not add
// one. A bare end is the end of a stream without that alert. It hides no loss, because each packet has its length.

// chooseBareEnd reports whether the upstream gets a bare end, and notes that. Call it when the client's stream has
// ended in order.
func (r *relay) chooseBareEnd() bool {
	bare := r.service.protocol.peeksBelowTLS && r.hasTLSToServer() && !r.programSentCloseNotify() && r.talk.mayBeBusy()
	r.bareEnd.Store(bare)
	return bare
}

// hasTLSToServer does not count the TLS to a connector, which turns close_notify into a FIN.
func (r *relay) hasTLSToServer() bool {
	switch r.upstreamLeg.(type) {
	case *plainLeg:
		return false
	case *nestedLeg:
		return true
	}
	return r.service.connector == ""
}

// programSentCloseNotify does not count that of a tunnel, which stands for the FIN of the user's program.
func (r *relay) programSentCloseNotify() bool {
	switch l := r.clientLeg.(type) {
	case *plainLeg:
		return false
	case *nestedLeg:
		return l.notified
	}
	return !r.tunnel
}

// answersBareEnd reports whether a read from end i has got the alert that OpenSSL sends when it reads a bare end. The
// server has answered all complete commands by then, so this is the normal end of its stream.
func (r *relay) answersBareEnd(i int, err error) bool {
	if err == nil || i != upstreamEnd || !r.bareEnd.Load() {
		return false
	}

	// crypto/tls does not export the type of a peer's alert.
	return isAlert(err) && strings.HasSuffix(err.Error(), tls.AlertError(alertDecodeError).Error())
}

// mayBeBusy reports whether the server may be at work. V may be nil.
func (v *conversation) mayBeBusy() bool {
	if v == nil {
		return false
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	return v.tracker.State() != wire.Idle
}
