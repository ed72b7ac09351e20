// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
)

// The privileges that tests pass to Need.
var (
	OtherUsers    = newPrivilege("act as another user", tryOtherUser)
	Mounts        = newPrivilege("mount a file system", tryMount)
	LoopDevices   = newPrivilege("use a loop device", tryLoopDevice)
	TUNDevices    = newPrivilege("use a TUN device", tryTUNDevice)
	Namespaces    = newPrivilege("make a namespace", tryNamespace)
	SocketDestroy = newPrivilege("destroy a socket", trySocketDestroy)
	SocketFilter  = newPrivilege("filter a TCP socket", trySocketFilter)
	IPv6          = newPrivilege("listen on ::1", tryIPv6)
	MPTCP         = newPrivilege("open an MPTCP socket", tryMPTCP)
	Isolation     = newPrivilege("isolate the tests from the host", tryIsolation)
	BPF           = newPrivilege("use BPF programs in a cgroup", tryBPF)
)

// Kernel is the Privilege to run agents with the kernel's enforcement, on hosts that are network namespaces.
func Kernel() error {
	for _, try := range []Privilege{BPF, Namespaces, Isolation, OtherUsers} {
		if err := try(); err != nil {
			return err
		}
	}
	return nil
}

// NeedKernel exits unless this program has the privilege Kernel, and runs without -short. Call it in the TestMain of a
// package whose tests all need that. Like Unavailable, it fails if CI is set.
func NeedKernel() {
	if Short() {
		fmt.Println("skipped: it needs the kernel's enforcement")
		os.Exit(0)
	}

	if err := Kernel(); err != nil {
		skipPackage(err)
	}
}

// skipPackage is Unavailable for a TestMain. It exits.
func skipPackage(reason error) {
	if InCI() {
		fmt.Printf("%v (%s)\n", reason, noSkipsInCI)
		os.Exit(1)
	}
	fmt.Println("skipped:", reason)
	os.Exit(0)
}

// newPrivilege returns a Privilege that calls try once. The operation completes "cannot ...".
func newPrivilege(operation string, try func() error) Privilege {
	return sync.OnceValue(func() error {
		if err := try(); err != nil {
			return fmt.Errorf("cannot %s: %w", operation, err)
		}
		return nil
	})
}

// errnoOf returns only the system's reason for an error, so that the skips of all tests read alike.
func errnoOf(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

func tryOtherUser() error {
	const other = 12345

	cmd := exec.Command("true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: other, Gid: other}}
	return errnoOf(cmd.Run())
}

func tryMount() error {
	// A test that is killed can't unmount, so mounts are only allowed where they vanish with the process.
	if err := Isolated(); err != nil {
		return cmp.Or(errors.Unwrap(Isolation()), err)
	}

	dir, err := os.MkdirTemp("", "curfew-mount-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)

	if err := unix.Mount("curfew-test", dir, "tmpfs", 0, ""); err != nil {
		return err
	}
	return unix.Unmount(dir, unix.MNT_DETACH)
}

func tryLoopDevice() error { return tryDevice("/dev/loop-control") }

func tryTUNDevice() error { return tryDevice("/dev/net/tun") }

func tryDevice(path string) error {
	device, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return errnoOf(err)
	}
	return device.Close()
}

func tryNamespace() error {
	host, err := network.NewHost()
	if err != nil {
		return errnoOf(err)
	}
	return host.Close()
}

func trySocketDestroy() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return err
	}
	defer conn.Close()

	return errnoOf(netlink.SocketDestroy(conn.LocalAddr(), conn.RemoteAddr()))
}

func trySocketFilter() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
}

func tryIPv6() error {
	listener, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		return errnoOf(err)
	}
	return listener.Close()
}

// tryMPTCP first turns MPTCP on if the network is that of Isolate, because some kernels have it off by default.
func tryMPTCP() error {
	if startedByIsolate() {
		_ = os.WriteFile("/proc/sys/net/mptcp/enabled", []byte("1"), 0) // the socket shows whether it is on
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_MPTCP)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// tryBPF loads a program with the newest helper that the agent requires. It attaches nothing.
func tryBPF() error {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.CGroupSockopt, AttachType: ebpf.AttachCGroupSetsockopt, License: "GPL",
		Instructions: asm.Instructions{
			asm.Mov.Imm(asm.R1, 0), // features.HaveProgramHelper sets no argument, which Linux 7.2 refuses
			asm.FnSetRetval.Call(),
			asm.Mov.Imm(asm.R0, 1),
			asm.Return(),
		},
	})
	if err != nil {
		return errnoOf(err)
	}
	defer program.Close()

	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil {
		return err
	}

	// A container can have the capabilities, but read-only cgroups. If none are mounted, the agent mounts them.
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if err := unix.Access(root+"/cgroup.subtree_control", unix.W_OK); !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}
