// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Constants of linux/inet_diag.h that the netlink library does not have.
const (
	diagCgroupID = 21 // INET_DIAG_CGROUP_ID, since 5.8
	diagInfo     = 2  // INET_DIAG_INFO
	diagBytecode = 1  // INET_DIAG_REQ_BYTECODE
	cgroupEquals = 13 // INET_DIAG_BC_CGROUP_COND, since 5.8
	remnantTimer = 3  // idiag_timer of a connection without a socket, in TIME_WAIT or FIN_WAIT2

	allTCPStates = 0xffffffff
	// All but TIME_WAIT, CLOSE and LISTEN.
	openTCPStates = allTCPStates &^ (1<<6 | 1<<7 | 1<<10)
)

// diagSocket is struct inet_diag_sockid.
type diagSocket struct {
	localPort, remotePort [2]byte // big endian
	local, remote         [16]byte
	device                uint32
	cookie                [2]uint32
}

// diagRequest is struct inet_diag_req_v2.
type diagRequest struct {
	family, protocol uint8
	extensions, _    uint8
	states           uint32
	id               diagSocket
}

// diagMessage is struct inet_diag_msg.
type diagMessage struct {
	family, _, timer, _ uint8
	id                  diagSocket
	_                   [3]uint32
	uid, inode          uint32
}

// Len and Serialize make a diagRequest the data of a netlink request.
func (r *diagRequest) Len() int          { return int(unsafe.Sizeof(*r)) }
func (r *diagRequest) Serialize() []byte { return unsafe.Slice((*byte)(unsafe.Pointer(r)), r.Len()) }

// requestFor identifies a socket by its addresses and its cookie. Without the cookie the kernel would destroy the listener
// if the socket is gone.
func requestFor(s *session.Socket) diagRequest {
	r := diagRequest{family: unix.AF_INET6, protocol: unix.IPPROTO_TCP, states: allTCPStates}
	r.id.device = s.Interface // 0 finds only sockets that are not bound to a device
	r.id.cookie = [2]uint32{uint32(s.Cookie), uint32(s.Cookie >> 32)}
	binary.BigEndian.PutUint16(r.id.localPort[:], s.Tuple.Local.Port())
	binary.BigEndian.PutUint16(r.id.remotePort[:], s.Tuple.Remote.Port())
	local, remote := s.Tuple.Local.Addr().Unmap(), s.Tuple.Remote.Addr().Unmap()
	if local.Is4() && remote.Is4() { // or an IPv6 socket with mapped addresses
		r.family = unix.AF_INET
		*(*[4]byte)(r.id.local[:]), *(*[4]byte)(r.id.remote[:]) = local.As4(), remote.As4()
	} else {
		r.id.local, r.id.remote = local.As16(), remote.As16()
	}
	return r
}

// foundSocket is a TCP socket that the kernel reports.
type foundSocket struct {
	session.Socket
	remnant bool   // the connection is closed and has no socket any more
	cgroup  uint64 // in which it was created; 0 if unknown

	uid, inode uint32
	quiet      time.Duration // only if the request has asked for diagInfo
}

func parseSocket(b []byte) (f foundSocket, err error) {
	var m diagMessage
	const size = unsafe.Sizeof(m)
	if copy(unsafe.Slice((*byte)(unsafe.Pointer(&m)), size), b) < int(size) {
		return f, fmt.Errorf("sock_diag message of %d bytes", len(b))
	}
	address := func(a [16]byte, port [2]byte) netip.AddrPort {
		addr := netip.AddrFrom16(a).Unmap()
		if m.family == unix.AF_INET {
			addr = netip.AddrFrom4([4]byte(a[:]))
		}
		return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(port[:]))
	}
	f.Tuple = session.Tuple{Local: address(m.id.local, m.id.localPort), Remote: address(m.id.remote, m.id.remotePort)}
	f.Interface, f.Cookie = m.id.device, uint64(m.id.cookie[0])|uint64(m.id.cookie[1])<<32
	f.remnant = m.timer == remnantTimer
	f.uid = m.uid
	f.inode = m.inode
	attributes, err := nl.ParseRouteAttr(b[size:])
	for _, a := range attributes {
		if a.Attr.Type == diagInfo {
			f.quiet = quietIn(a.Value)
		}
		if a.Attr.Type == diagCgroupID && len(a.Value) == 8 {
			f.cgroup = binary.NativeEndian.Uint64(a.Value)
		}
	}
	return f, err
}

// FindSocket returns the open TCP socket with these addresses, in the network namespace of the calling thread. Found is
// false if there is none. It never returns a listener.
func FindSocket(t session.Tuple) (s session.Socket, found bool, err error) {
	const anyCookie = ^uint64(0) // INET_DIAG_NOCOOKIE

	req := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, 0)
	req.AddData(new(requestFor(&session.Socket{Tuple: t, Cookie: anyCookie})))
	answers, err := req.Execute(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY)
	if errors.Is(err, unix.ENOENT) {
		return s, false, nil
	}
	if err != nil || len(answers) == 0 {
		return s, false, hint("look up a socket", err)
	}

	f, err := parseSocket(answers[0])
	return f.Socket, err == nil && !f.remnant && f.Tuple == t, err // the kernel falls back to the listener
}

// socketsOf returns the open TCP sockets that were created in a cgroup, in the network namespace of the calling thread. It
// leaves out listeners.
func socketsOf(cgroupID uint64) (list []session.Socket, err error) {
	// A filter of one instruction. Jumping to its end accepts a socket, jumping 4 bytes further rejects it.
	const length = 12
	condition := binary.NativeEndian.AppendUint16([]byte{cgroupEquals, length}, length+4)
	condition = binary.NativeEndian.AppendUint64(condition, cgroupID)
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		req := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		req.AddData(&diagRequest{family: family, protocol: unix.IPPROTO_TCP, states: openTCPStates})
		req.AddData(nl.NewRtAttr(diagBytecode, condition))
		var bad error
		err := req.ExecuteIter(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY, func(b []byte) bool {
			var f foundSocket
			if f, bad = parseSocket(b); bad == nil && !f.remnant && f.cgroup == cgroupID {
				list = append(list, f.Socket)
			}
			return bad == nil
		})
		if err := errors.Join(err, bad); err != nil {
			return nil, hint("list sockets", err)
		}
	}
	return list, nil
}
