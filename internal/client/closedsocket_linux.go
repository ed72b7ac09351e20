// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// A program such as logger sends and closes before its connection is accepted. The kernel knows the user of its socket
// only until our side has acknowledged the end of the stream.

// dropFIN is a socket filter that drops TCP segments with the flag FIN.
var dropFIN = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 13}, // the flags
	{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: 1, Jf: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxUint32},
}

// holdClosedSockets puts off that acknowledgement on all new connections of a listener, until releaseClosedSocket.
// The program's kernel then repeats the FIN. New kernels allow the filter only to root; without it, they delay the
// acknowledgement by 40 ms.
func holdClosedSockets(l net.Listener) {
	if tcp, ok := l.(*net.TCPListener); ok {
		withDescriptor(tcp, func(fd int) {
			filter := unix.SockFprog{Len: uint16(len(dropFIN)), Filter: &dropFIN[0]}
			if unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &filter) != nil {
				growDescriptorTable(fd)
			}
		})
	}
}

// growDescriptorTable makes room for a burst of connections. Each growth stops Accept for tens of milliseconds.
func growDescriptorTable(fd int) {
	if high, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 4000); err == nil {
		unix.Close(high)
	}
}

func releaseClosedSocket(tcp *net.TCPConn) {
	withDescriptor(tcp, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) // fails if there is none
	})
}

func withDescriptor(socket syscall.Conn, f func(fd int)) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // fails on a closed socket only
	}
}

// ownerOfClosed returns the user of a socket that its program has closed. The kernel reports root if it does not know
// the user: always after the acknowledgement, and before Linux 6.17 also until then. There, a socket from the user's
// own systemd login counts as the user's.
func ownerOfClosed(socket *diagAnswer, attributes []byte) (uid uint32, err error) {
	self := uint32(os.Geteuid())
	switch {
	case socket.State != unix.BPF_TCP_FIN_WAIT1:
	case socket.UID != 0 || reportsClosedOwners():
		return socket.UID, nil
	case self != 0 && hasCgroup(fmt.Sprintf("/sys/fs/cgroup/user.slice/user-%d.slice", self), cgroupOf(attributes)):
		return self, nil
	}
	return 0, errNoSocket
}

func reportsClosedOwners() bool {
	var system unix.Utsname
	var major, minor int
	_ = unix.Uname(&system) // after an error, the version stays 0.0
	_, _ = fmt.Sscanf(unix.ByteSliceToString(system.Release[:]), "%d.%d", &major, &minor)
	return major > 6 || major == 6 && minor >= 17
}

// cgroupOf returns the ID of a socket's cgroup from its netlink attributes, or zero.
func cgroupOf(attributes []byte) uint64 {
	const inetDiagCgroupID, header = 21, unix.SizeofNlAttr
	for len(attributes) >= header+8 {
		if binary.NativeEndian.Uint16(attributes[2:]) == inetDiagCgroupID {
			return binary.NativeEndian.Uint64(attributes[header:])
		}
		padded := (int(binary.NativeEndian.Uint16(attributes)) + 3) &^ 3
		attributes = attributes[min(max(padded, header), len(attributes)):]
	}
	return 0
}

// hasCgroup reports whether a cgroup is in a directory of cgroup2, or below it. Its ID is the number of its inode.
func hasCgroup(dir string, id uint64) (found bool) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error { // errors only hide cgroups
		var stat unix.Stat_t
		if err == nil && entry.IsDir() && unix.Stat(path, &stat) == nil && stat.Ino == id {
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}
