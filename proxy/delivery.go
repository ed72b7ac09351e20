// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/tcpstate"
)

// The kernel delivers the rest of an upload after its socket is closed. But if data arrives meanwhile, it sends a reset
// and drops that rest. With TLS or a connector, even the end of the application's stream is data. So a second
// descriptor keeps such a socket open until its data has arrived. If the session ends meanwhile, the gate stops the
// data, and the enforcer's sweep ends the socket.

const (
	maxDeliveries   = 256                    // sockets that this process keeps open at a time
	deliveryTimeout = 5 * time.Minute        // then the kernel goes on alone
	deliveryCheck   = 100 * time.Millisecond // the kernel has no event for acknowledgements
	endOfStreamSize = 256                    // enough for the application's close_notify, and a connector's
)

// deliveries has an element for each socket that is kept open.
var deliveries = make(chan struct{}, maxDeliveries)

// closeAndDeliver closes a stream, which is tcp or runs over it. It does not wait for the delivery of queued data.
func closeAndDeliver(stream net.Conn, tcp *net.TCPConn) error {
	if _, plain := stream.(*net.TCPConn); plain || !delivering(tcpstate.Of(tcp)) {
		return stream.Close()
	}

	s, err := newSocket(tcp)
	if err != nil {
		return stream.Close()
	}
	fd, err := dupToKeep(&plainLeg{sock: s})
	if err != nil {
		return stream.Close()
	}

	err = stream.Close()
	select {
	case deliveries <- struct{}{}:
		go func() {
			finishDelivery(fd)
			<-deliveries
		}()
	default:
		_ = unix.Close(fd)
	}
	return err
}

// delivering reports whether a socket should stay open. An application that sends more than the end of its stream
// must get a reset, as it would without TLS: nobody reads its answer any more.
func delivering(s tcpstate.State) bool {
	return !s.Closed && s.Unacknowledged > 0 && s.Unread <= endOfStreamSize
}

// finishDelivery ends the stream of a socket, waits until its data has arrived, and closes it.
func finishDelivery(fd int) {
	defer unix.Close(fd)
	_ = unix.Shutdown(fd, unix.SHUT_WR) // fails after a reset

	deadline := time.Now().Add(deliveryTimeout)
	for delivering(tcpstate.OfDescriptor(fd)) && time.Now().Before(deadline) {
		time.Sleep(deliveryCheck)
	}

	// An unread close_notify would turn the close into a reset.
	_, _, _ = unix.Recvfrom(fd, make([]byte, endOfStreamSize), unix.MSG_DONTWAIT)
}
