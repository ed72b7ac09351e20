// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Behind the host's IPsec, the gate drops the reset of a socket with unacknowledged data: see bpf/gate.h. The upstream
// would keep its half of the connection, with a shell or a blocked command. So the proxy connects once more from the
// same port. The upstream answers with an acknowledgement of the old connection, and this host resets that (RFC 9293,
// section 3.5.1). The new connection has no payload. It succeeds only when the old one is gone.

// resetUpstream resets the upstream's socket, and notes whether the gate has dropped that reset. It does not block.
func (r *relay) resetUpstream(fd int) {
	disconnect(fd)
	if hold := r.record.HoldUpstream; hold != nil && errors.Is(hold(fd), unix.ECOMM) {
		r.resetLost.Store(true)
	}
}

// resetPumpedUpstream is resetUpstream for a relay with pumps. It does nothing if a flow has taken the socket.
func (r *relay) resetPumpedUpstream() {
	if raw, err := r.upstream.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { r.resetUpstream(int(fd)) }) // fails on a closed socket only
	}
}

// repeatLostReset resets the upstream's half if the gate has dropped the reset. It returns false if the upstream may
// still have that half.
func (r *relay) repeatLostReset() (gone bool) {
	if !r.resetLost.Swap(false) {
		return true
	}
	if r.service.connector != "" { // it accepts no connection; its next keepalive probe gets the reset
		return false
	}
	_, old := r.record.Sockets()
	again, err := dialFrom(old.Tuple.Local, r.server)
	if err != nil {
		r.proxy.log.Warn("the upstream may not have received its reset", "session", r.record.Session(),
			"service", r.service.Name, "connection", r.id, "error", err)
		return false
	}
	again.Close()
	return true
}

// dialFrom connects from a port that the kernel has chosen before. Connections to other peers can have that port, too.
// Then bind fails, and a bound port is closed to them. So it lets connect choose again, from a range of one port. It
// binds only if that fails: Linux before 6.3 has no such ranges, and connect leaves out the ports that are reserved,
// bound at another address, or outside of ip_local_port_range.
func dialFrom(local, server netip.AddrPort) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(local.Addr(), 0)),
		Deadline: time.Now().Add(session.CancelTimeout)}
	dialer.SetMultipathTCP(false)
	dialer.Control = func(_, _ string, socket syscall.RawConn) (err error) {
		_ = socket.Control(func(fd uintptr) { err = allowOnlyPort(int(fd), local.Port()) }) // the socket is open
		return err
	}
	conn, err := dialer.Dial("tcp", server.String())
	if err == nil && addrPortOf(conn.LocalAddr()).Port() != local.Port() {
		conn.Close()
	} else if !errors.Is(err, unix.ENOPROTOOPT) && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return conn, err
	}
	dialer.LocalAddr, dialer.Control = net.TCPAddrFromAddrPort(local), nil
	return dialer.Dial("tcp", server.String())
}

// allowOnlyPort makes connect choose this local port.
func allowOnlyPort(fd int, port uint16) error {
	return errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1),
		unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE, int(port)<<16|int(port)))
}
