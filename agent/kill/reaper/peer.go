// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// errNotHere means that the other end of a connection is not a socket of this host.
var errNotHere = errors.New("the other end of the connection isn't on this host, or sshd closed it; " +
	"the processes setting only works with an sshd on the agent's own host")

// PeerOf returns the other end of the TCP connection fd, which must lead to upstream: a host and a port.
func PeerOf(fd int, upstream string) (session.Socket, error) {
	own, err := tupleOf(fd)
	if err != nil {
		return session.Socket{}, err
	}
	if err := checkNamespace(fd); err != nil {
		return session.Socket{}, err
	}
	if !leadsTo(own.Remote, upstream) {
		return session.Socket{}, fmt.Errorf("the connection goes to %s instead of the upstream %s", own.Remote, upstream)
	}

	peer, found, err := bpf.FindSocket(session.Tuple{Local: own.Remote, Remote: own.Local})
	if err != nil {
		return session.Socket{}, err
	}

	// If the connection has ended meanwhile, a stranger's can have its addresses.
	if again, err := tupleOf(fd); !found || err != nil || again != own {
		return session.Socket{}, errNotHere
	}
	return peer, nil
}

// checkNamespace refuses a socket of another network namespace. It can have the addresses of a direct login.
func checkNamespace(fd int) error {
	own, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(own)

	here, ownErr := unix.GetsockoptUint64(own, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	there, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if err = errors.Join(ownErr, err); err != nil {
		return fmt.Errorf("read the network namespace of a socket: %w", err)
	}
	if here != there {
		return errors.New("the claimed socket belongs to another network namespace")
	}
	return nil
}

// tupleOf returns the addresses of a TCP socket that has completed its handshake, and is still connected.
func tupleOf(fd int) (session.Tuple, error) {
	protocol, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
	if err != nil || protocol != unix.IPPROTO_TCP {
		return session.Tuple{}, errors.New("the claim is not for a TCP socket")
	}

	local, localErr := unix.Getsockname(fd)
	remote, remoteErr := unix.Getpeername(fd)
	info, infoErr := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	isOpen := infoErr == nil && (info.State == unix.BPF_TCP_ESTABLISHED || info.State == unix.BPF_TCP_CLOSE_WAIT)
	if localErr != nil || remoteErr != nil || !isOpen {
		return session.Tuple{}, errors.New("the claimed socket is not connected")
	}
	return session.Tuple{Local: addressOf(local), Remote: addressOf(remote)}, nil
}

func addressOf(address unix.Sockaddr) netip.AddrPort {
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}

// leadsTo reports whether an address is that of an upstream. The privileged process asks no name server. So a name stands
// for any address, and the other end must be on this host anyway.
func leadsTo(address netip.AddrPort, upstream string) bool {
	host, portText, err := net.SplitHostPort(upstream)
	port, _ := strconv.Atoi(portText)
	if err != nil || port != int(address.Port()) {
		return false
	}

	configured, err := netip.ParseAddr(host)
	return err != nil || configured.IsUnspecified() || configured.Unmap().WithZone("") == address.Addr()
}

// isOpen reports whether one of sshd's sockets still exists. In doubt it does.
func isOpen(s session.Socket) bool {
	now, found, err := bpf.FindSocket(s.Tuple)
	return err != nil || (found && now.Cookie == s.Cookie)
}
