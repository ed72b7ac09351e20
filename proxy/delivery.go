// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// When the proxy is done with an upstream, megabytes can still wait for a slow server: in the socket, or at a
// connector. Only a reset makes a connector drop them, and a closed socket cannot send one on demand. A closed socket
// also drops its own rest if data arrives, such as the server's close_notify.
//
// So a second descriptor keeps the socket open until the rest has arrived. Its connection stays registered for that
// time: every end finds it, and the limits of its session count it.

const (
	endOfStreamSize  = 256         // enough for the server's close_notify, and a connector's
	maxDeliveryCheck = time.Second // the kernel has no event for acknowledgements
)

// delivery is an upstream socket that gets no more payload, and that nobody reads.
type delivery struct {
	file         *os.File
	set          *socketSet
	viaConnector bool // the connector closes when its server has everything
}

// beginDelivery is for a socket that the caller is about to close. Unless it returns nil, the caller must call await.
func beginDelivery(fd int, set *socketSet, viaConnector bool) *delivery {
	d := &delivery{set: set, viaConnector: viaConnector}
	if d.isOver(fd) {
		return nil
	}

	kept, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	d.file = os.NewFile(uintptr(kept), "delivery")
	set.addDelivery(d)
	return d
}

// beginDeliveryOf is beginDelivery for a socket that may be closed already.
func beginDeliveryOf(tcp *net.TCPConn, set *socketSet, viaConnector bool) (d *delivery) {
	_ = useSockets(func(fd int) error { // it returns no error
		d = beginDelivery(fd, set, viaConnector)
		return nil
	}, tcp)
	return d
}

// isOver reports whether the socket can be closed. A server that sends more than the end of its stream must get a
// reset: nobody reads its answer any more.
func (d *delivery) isOver(fd int) bool {
	s := tcpstate.OfDescriptor(fd)
	switch {
	case s.Closed || s.Unread > endOfStreamSize:
		return true
	case d.viaConnector:
		return s.PeerClosed
	}
	return s.Unacknowledged == 0
}

// use calls f with the socket, unless that is closed.
func (d *delivery) use(f func(fd int)) {
	raw, _ := d.file.SyscallConn() // fails for nil only
	_ = raw.Control(func(fd uintptr) { f(int(fd)) })
}

// closeWrite sends the FIN that the second descriptor has held back.
func (d *delivery) closeWrite() {
	d.use(func(fd int) { _ = unix.Shutdown(fd, unix.SHUT_WR) }) // fails after a reset
}

// drop resets the socket. It does not block.
func (d *delivery) drop() { d.use(disconnect) }

// await returns when the rest has arrived or is dropped, and closes the socket. It drops the rest if the peer is out of
// reach for longer than pauseTimeout.
func (d *delivery) await(pauseTimeout time.Duration) {
	defer d.set.removeDelivery(d)
	defer d.file.Close()

	look := func() (states []tcpstate.State) {
		d.use(func(fd int) { states = append(states, tcpstate.OfDescriptor(fd)) })
		return states
	}
	defer tcpstate.WatchPause(pauseTimeout, look, d.drop)()

	raw, _ := d.file.SyscallConn() // fails for nil only
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, maxDeliveryCheck) {
		_ = d.file.SetReadDeadline(time.Now().Add(pause)) // if this fails, so does the read
		err := raw.Read(func(fd uintptr) bool { return d.isOver(int(fd)) })
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}

	// Only now may the close be in order: see deliverOnClose. An unread close_notify would turn it into a reset.
	d.use(func(fd int) {
		_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{})
		_, _, _ = unix.Recvfrom(fd, make([]byte, endOfStreamSize), unix.MSG_DONTWAIT)
	})
}

// deliverViaConnector begins the delivery of a relay whose streams are both complete. A server can end its own stream
// long before it has read the client's. A database does not.
func (r *relay) deliverViaConnector(fd int) {
	if r.service.connector == "" || r.service.newHandler != nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cause == nil {
		r.sockets = new(socketSet)
		r.delivery = beginDelivery(fd, r.sockets, true)
	}
}

// deliverPumpedUpstream lets the upstream get the rest after the close. It does nothing if a flow has taken the socket.
func (r *relay) deliverPumpedUpstream() {
	raw, err := r.upstream.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) { r.deliverViaConnector(int(fd)) }) != nil {
		return
	}

	if r.delivery == nil {
		r.deliverUnlessAborted(r.upstream)
	} else {
		r.delivery.closeWrite() // a server with TLS may have sent only its close_notify
	}
}
