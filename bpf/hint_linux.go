// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/kernel/verifier"
)

// Errors of this package. Match them with errors.Is.
var (
	// ErrGone means that the session's entry in the kernel was removed, or that its deadline has passed.
	ErrGone = errors.New("the session has ended")
	// ErrNotGated means that the gate does not see a socket. It was created outside the gated cgroup or in another network
	// namespace, or it is not plain TCP (MPTCP).
	ErrNotGated = errors.New("the gate does not see this socket")
	ErrRunning  = errors.New("an agent with this instance name is running")
)

// Capabilities are the capabilities with which root can load and attach the programs and destroy sockets. Starting the
// proxy process also needs CAP_SETUID, CAP_SETGID and CAP_KILL. Mounting bpffs needs CAP_SYS_ADMIN.
var Capabilities = []int{unix.CAP_BPF, unix.CAP_PERFMON, unix.CAP_NET_ADMIN}

// hint wraps err with the operation. If the cause is known, it adds advice.
func hint(op string, err error) error {
	switch refusal := verifier.Explain(err); {
	case err == nil:
		return nil
	case refusal != nil:
		return fmt.Errorf("%s: %w (hint: %s)", op, refusal, refusal.Hint)
	case errors.Is(err, unix.EPERM) || errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%s: %w (hint: run as root, or with CAP_BPF, CAP_PERFMON and CAP_NET_ADMIN)", op, err)
	case errors.Is(err, unix.EROFS):
		return fmt.Errorf("%s: %w (hint: a container needs /sys/fs/cgroup and /sys/fs/bpf of the host, writable)", op, err)
	case !kernelHasBTF():
		return fmt.Errorf("%s: %w (hint: /sys/kernel/btf/vmlinux is missing; use a kernel with CONFIG_DEBUG_INFO_BTF)", op, err)
	case errors.Is(err, ebpf.ErrNotSupported):
		return fmt.Errorf("%s: %w (hint: use Linux 5.19 or newer)", op, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

func kernelHasBTF() bool {
	_, err := os.Stat("/sys/kernel/btf/vmlinux")
	return err == nil
}
