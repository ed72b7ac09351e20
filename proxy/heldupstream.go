// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// heldUpstream keeps the upstream's socket open during a cancel, also when the relay closes its own descriptor. It
// implements wire.Server, and is safe for concurrent use.
type heldUpstream struct {
	relay  *relay
	before traffic // when the hold began

	unreached atomic.Bool // the last Dial has got no answer from the server's host

	mu sync.Mutex
	fd int // -1 after Disconnect
}

func (r *relay) holdUpstream() *heldUpstream {
	fd, err := r.dupUpstream()
	if err != nil {
		return &heldUpstream{relay: r, fd: -1}
	}
	if hold := r.record.HoldUpstream; hold != nil {
		_ = hold(fd) // Disconnect notices if a sweep was faster
	}
	return &heldUpstream{relay: r, fd: fd, before: trafficOf(fd)}
}

// use calls f with the socket, unless that is disconnected. F must not block.
func (h *heldUpstream) use(f func(fd int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fd >= 0 {
		f(h.fd)
	}
}

// Dial implements wire.Server.
func (h *heldUpstream) Dial(ctx context.Context) (wire.Conn, error) {
	conn, err := h.relay.dialSameServer(ctx)
	h.unreached.Store(err != nil && !errors.Is(err, unix.ECONNREFUSED))
	return conn, err
}

// Disconnect implements wire.Server.
func (h *heldUpstream) Disconnect() (wasOpen bool) {
	h.use(func(fd int) {
		wasOpen = trafficOf(fd).open
		h.relay.resetUpstream(fd)
		unix.Close(fd)
		h.fd = -1
	})
	return wasOpen
}

// Silent implements wire.Server.
func (h *heldUpstream) Silent(timeout time.Duration) bool {
	for until, wait := time.Now().Add(timeout), newAckWait(); ; wait.sleep() {
		var now traffic
		h.use(func(fd int) { now = trafficOf(fd) })
		if h.before.queued || now.queued || now.arrived > h.before.arrived || h.relay.talk.crossed.Load() {
			return false
		}
		if !now.open || time.Now().After(until) {
			return true
		}
	}
}

const (
	// orphanPoll is how often awaitEnd looks at the socket.
	orphanPoll = 100 * time.Millisecond
	// maxOrphanAnswer is how much of an answer awaitEnd discards. A server that sends more notices the reset.
	maxOrphanAnswer = 1 << 20
)

// awaitEnd ends the stream to the server, and reports whether that has closed the connection before ctx is done.
func (h *heldUpstream) awaitEnd(ctx context.Context) (closed bool) {
	if ctx.Err() != nil || !h.before.open {
		return false
	}
	h.use(func(fd int) { _ = unix.Shutdown(fd, unix.SHUT_WR) }) // the read fails, too
	buffer := make([]byte, maxPayload)
	notified := false // see conversation.serverEnded
	for discarded := 0; discarded < maxOrphanAnswer; {
		n, err := 0, net.ErrClosed
		h.use(func(fd int) { n, err = retry(func() (int, error) { return unix.Read(fd, buffer) }) })
		switch {
		case n > 0:
			discarded += n
			notified = endsWithAlert(buffer[:n])
		case err != unix.EAGAIN:
			return err == nil && (notified || h.relay.service.connector == "")
		default:
			select {
			case <-ctx.Done():
				return false
			case <-time.After(orphanPoll):
			}
		}
	}
	return false
}

// traffic is what the kernel knows about a socket, also while the gate is shut.
type traffic struct {
	open    bool
	arrived uint64 // grows with each received byte, and with each packet that the gate drops
	queued  bool   // some bytes are unread or unsent
}

func trafficOf(fd int) traffic {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return traffic{}
	}
	var memory [unix.SK_MEMINFO_VARS]uint32 // stays zero after an error
	size := uint32(unsafe.Sizeof(memory))
	_, _, _ = unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&memory)), uintptr(unsafe.Pointer(&size)), 0)
	return traffic{
		open:    info.State != unix.BPF_TCP_CLOSE,
		arrived: info.Bytes_received + uint64(memory[unix.SK_MEMINFO_DROPS]),
		queued:  memory[unix.SK_MEMINFO_RMEM_ALLOC] > 0 || info.Notsent_bytes > 0,
	}
}

func (r *relay) dupUpstream() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.flow
	if f == nil {
		return dup(r.upstreamLeg)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return 0, net.ErrClosed
	}
	return unix.FcntlInt(uintptr(f.ends[upstreamEnd].fd), unix.F_DUPFD_CLOEXEC, 0)
}
