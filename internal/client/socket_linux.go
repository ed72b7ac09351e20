// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// kernelNamesOwner says whether socketOwner works on this system.
const kernelNamesOwner = true

// listWildcards is wildcardGuard.list. Linux refuses a port beside a listener on all addresses.
var listWildcards func() (map[int]bool, error)

// socketOwner is peerOf for the TCP socket that is connected to an address, from the first of the sources that has one.
func socketOwner(sources []netip.AddrPort, to netip.AddrPort) (result func() (peerSocket, error)) {
	for _, from := range sources {
		if peer, err := ownerByDiag(from, to); err == nil || peer.closed {
			return func() (peerSocket, error) { return peer, err }
		}
	}

	return func() (peerSocket, error) {
		for _, from := range sources {
			uid, err := ownerByProc(from, to) // slower, but some kernels and sandboxes lack sock_diag
			if !errors.Is(err, errNoSocket) {
				return peerSocket{uid: uid}, err
			}
		}
		return peerSocket{}, errNoSocket
	}
}

// diagID is struct inet_diag_sockid: see sock_diag(7).
type diagID struct {
	Ports     [4]byte // of the source and the destination, big-endian
	Src, Dst  [16]byte
	Interface uint32
	Cookie    uint64
}

// diagRequest is a message with a struct inet_diag_req_v2.
type diagRequest struct {
	Header                 unix.NlMsghdr
	Family, Protocol, _, _ uint8
	States                 uint32
	ID                     diagID
}

// diagAnswer is a message with a struct inet_diag_msg.
type diagAnswer struct {
	Header              unix.NlMsghdr
	_, State, _, _      uint8
	ID                  diagID
	_, _, _, UID, Inode uint32
}

// ownerByDiag asks the kernel for one socket. IPv4 addresses also find an IPv6 socket that uses them, as Java's do.
func ownerByDiag(from, to netip.AddrPort) (peerSocket, error) {
	req := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: ^uint32(0)}
	req.Header = unix.NlMsghdr{Len: uint32(binary.Size(req)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Unmap().Is4() {
		req.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(req.ID.Ports[:2], from.Port())
	binary.BigEndian.PutUint16(req.ID.Ports[2:], to.Port())
	copy(req.ID.Src[:], from.Addr().Unmap().AsSlice())
	copy(req.ID.Dst[:], to.Addr().Unmap().AsSlice())
	req.ID.Cookie = ^uint64(0) // any
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return peerSocket{}, err
	}
	defer unix.Close(fd)
	message, _ := binary.Append(nil, binary.NativeEndian, req) // its size is fixed
	if err := unix.Sendto(fd, message, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return peerSocket{}, err
	}
	message = make([]byte, 1024)
	n, _, err := unix.Recvfrom(fd, message, unix.MSG_DONTWAIT) // the kernel has answered during Sendto
	if err != nil {
		return peerSocket{}, err
	}
	var answer diagAnswer
	_, err = binary.Decode(message[:n], binary.NativeEndian, &answer)
	// Without such a connection, the kernel can answer with a listener. That has no destination port.
	if err != nil || answer.Header.Type != req.Header.Type || answer.ID.Ports != req.ID.Ports {
		return peerSocket{}, errNoSocket
	}
	if answer.Inode != 0 {
		return peerSocket{uid: answer.UID}, nil
	}
	uid, err := ownerOfClosed(&answer, message[binary.Size(answer):n])
	return peerSocket{uid: uid, closed: true}, err
}

// ownerByProc searches the lists of all TCP sockets: see proc_net(5).
func ownerByProc(from, to netip.AddrPort) (uint32, error) {
	const local, remote, owner, inode = 1, 2, 7, 9 // columns
	for _, ipv6 := range []bool{false, true} {
		path := "/proc/net/tcp"
		if ipv6 {
			path += "6"
		}
		table, err := os.ReadFile(path)
		if err != nil && !ipv6 { // IPv6 can be turned off
			return 0, err
		}
		source, destination := procAddress(from, ipv6), procAddress(to, ipv6)
		for line := range strings.Lines(string(table)) {
			f := strings.Fields(line)
			if len(f) > inode && f[local] == source && f[remote] == destination && f[inode] != "0" {
				uid, err := strconv.ParseUint(f[owner], 10, 32)
				return uint32(uid), err
			}
		}
	}
	return 0, errNoSocket
}

// procAddress writes an address as /proc/net/tcp or tcp6 does.
func procAddress(a netip.AddrPort, ipv6 bool) (text string) {
	ip := a.Addr().Unmap()
	if ipv6 {
		ip = netip.AddrFrom16(ip.As16())
	}
	for word := range slices.Chunk(ip.AsSlice(), 4) {
		text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, a.Port())
}
