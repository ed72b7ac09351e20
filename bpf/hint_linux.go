// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/verifier"
)

// Errors of this package. Match them with errors.Is.
var (
	// ErrGone means that the session's entry in the kernel was removed, or that its deadline has passed.
	ErrGone = errors.New("the session has ended")
	// ErrNotGated means that the gate does not see a socket. It was created outside the gated cgroup or in another network
	// namespace, or it is not plain TCP (MPTCP).
	ErrNotGated = errors.New("this socket is not visible to the gate")
	ErrRunning  = errors.New("an agent with this instance name is already running")
)

// Capabilities are the capabilities with which root can load and attach the programs and destroy sockets. Starting the
// proxy process also needs CAP_SETUID, CAP_SETGID and CAP_KILL. Mounting bpffs needs CAP_SYS_ADMIN.
var Capabilities = []int{unix.CAP_BPF, unix.CAP_PERFMON, unix.CAP_NET_ADMIN}

// advisedError is an error with advice for the operator.
type advisedError struct {
	err    error
	advice string
}

func (e *advisedError) Error() string { return fmt.Sprintf("%v (hint: %s)", e.err, e.advice) }
func (e *advisedError) Unwrap() error { return e.err }

func advise(op string, err error, advice string) error {
	return &advisedError{fmt.Errorf("%s: %w", op, err), advice}
}

// hint wraps err with the operation. If the cause is known, it adds advice.
func hint(op string, err error) error {
	switch refusal := verifier.Explain(err); {
	case err == nil:
		return nil
	case refusal != nil:
		return advise(op, refusal, refusal.Hint)
	case errors.Is(err, os.ErrPermission):
		return advise(op, err, verifier.HintDenied())
	case errors.Is(err, unix.EROFS):
		return advise(op, err, "a container needs write access to the host's /sys/fs/cgroup and /sys/fs/bpf")
	case !kernelHasBTF():
		return advise(op, err, "/sys/kernel/btf/vmlinux is missing; use a kernel with CONFIG_DEBUG_INFO_BTF")
	case errors.Is(err, ebpf.ErrNotSupported):
		return advise(op, err, "use Linux 5.19 or newer")
	}
	return fmt.Errorf("%s: %w", op, err)
}

// hintAttach is hint for a program that was loaded, but that a cgroup does not take. The load has proved the
// capabilities, and security modules answer EACCES. So EPERM comes from the kernel's hierarchy_allows_attach.
func hintAttach(op string, err error) error {
	if !errors.Is(err, unix.EPERM) {
		return hint(op, err)
	}

	// The cause is not wrapped, because no privilege would help.
	return advise(op, fmt.Errorf("another BPF program is probably attached exclusively to this "+
		"cgroup hook (%s)", err.Error()),
		"find it with `bpftool cgroup tree`, then remove it or have its owner attach it with BPF_F_ALLOW_MULTI")
}

// kernelHasBTF also returns true if this process may not look.
func kernelHasBTF() bool {
	_, err := os.Stat("/sys/kernel/btf/vmlinux")
	return !errors.Is(err, os.ErrNotExist)
}
