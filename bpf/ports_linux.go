// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"encoding/binary"
	"errors"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// PortSocket is a TCP socket of any program.
type PortSocket struct {
	session.Tuple
	UID    uint32
	Inode  uint32        // 0 if no process has the socket
	Cgroup uint64        // in which it was created; 0 if unknown
	Quiet  time.Duration // since it has last received data
}

// Listeners lists the TCP listeners at a port, in the network namespace of the calling thread. It needs no rights.
func Listeners(port uint16) ([]PortSocket, error) { return socketsAt(unix.BPF_TCP_LISTEN, port, 0) }

// Established is Listeners for the established sockets with these ports. Zero means any port.
func Established(local, remote uint16) ([]PortSocket, error) {
	return socketsAt(unix.BPF_TCP_ESTABLISHED, local, remote)
}

func socketsAt(state int, local, remote uint16) (list []PortSocket, err error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		r := &diagRequest{family: family, protocol: unix.IPPROTO_TCP, extensions: 1 << (diagInfo - 1), states: 1 << state}
		binary.BigEndian.PutUint16(r.id.localPort[:], local)
		binary.BigEndian.PutUint16(r.id.remotePort[:], remote)
		req := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		req.AddData(r)

		var bad error
		err := req.ExecuteIter(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY, func(b []byte) bool {
			var f foundSocket
			f, bad = parseSocket(b)
			list = append(list, PortSocket{Tuple: f.Tuple, UID: f.uid, Inode: f.inode, Cgroup: f.cgroup, Quiet: f.quiet})
			return bad == nil
		})
		if err := errors.Join(err, bad); err != nil {
			return nil, hint("list sockets", err)
		}
	}
	return list, nil
}

// quietIn returns the time since the last data in a struct tcp_info.
func quietIn(b []byte) time.Duration {
	var info unix.TCPInfo
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unsafe.Sizeof(info)), b)
	return time.Duration(info.Last_data_recv) * time.Millisecond
}
