// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// control runs fn with conn's descriptor.
func control(conn syscall.Conn, fn func(fd int) error) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var inner error
	if err := raw.Control(func(fd uintptr) { inner = fn(int(fd)) }); err != nil {
		return err
	}
	return inner
}

// identify returns the addresses and the cookie of a socket. It returns ErrNotGated if the socket is not plain TCP, or
// belongs to another network namespace than the given one.
func identify(fd int, netnsCookie uint64) (s session.Socket, err error) {
	proto, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
	if err != nil {
		return s, os.NewSyscallError("SO_PROTOCOL", err)
	}
	if proto != unix.IPPROTO_TCP {
		return s, fmt.Errorf("protocol %d is not TCP: %w", proto, ErrNotGated)
	}
	netns, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if err != nil {
		return s, os.NewSyscallError("SO_NETNS_COOKIE", err)
	}
	if netns != netnsCookie {
		return s, fmt.Errorf("another network namespace: %w", ErrNotGated)
	}
	if s.Cookie, err = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_COOKIE); err != nil {
		return s, os.NewSyscallError("SO_COOKIE", err)
	}
	device, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX)
	if err != nil {
		return s, os.NewSyscallError("SO_BINDTOIFINDEX", err)
	}
	s.Interface = uint32(device)
	local, err := unix.Getsockname(fd)
	if s.Tuple.Local, err = address(local, err); err != nil {
		return s, os.NewSyscallError("getsockname", err)
	}
	_, ipv6 := local.(*unix.SockaddrInet6)
	s.Tuple.Remote, err = peerAddress(fd, ipv6)
	return s, os.NewSyscallError("SO_PEERNAME", err)
}

// peerAddress also works after the peer has reset the connection, unlike getpeername(2). Its data may still be unread.
func peerAddress(fd int, ipv6 bool) (netip.AddrPort, error) {
	var raw [unix.SizeofSockaddrInet6]byte
	size, ip := uint32(unix.SizeofSockaddrInet4), raw[4:8]
	if ipv6 {
		size, ip = unix.SizeofSockaddrInet6, raw[8:24]
	}
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_PEERNAME,
		uintptr(unsafe.Pointer(&raw)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return netip.AddrPort{}, errno
	}
	addr, _ := netip.AddrFromSlice(ip) // its length is right
	return netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(raw[2:])), nil
}

func address(sa unix.Sockaddr, err error) (netip.AddrPort, error) {
	if err != nil {
		return netip.AddrPort{}, err
	}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port)), nil
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port)), nil
	}
	return netip.AddrPort{}, unix.EAFNOSUPPORT
}
