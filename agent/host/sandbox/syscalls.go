// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sandbox

import (
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/elastic/go-seccomp-bpf"
	"golang.org/x/sys/unix"
)

// allowed are the system calls for the Go runtime, the network and the session file that all architectures have.
const allowed = `
	brk madvise membarrier mincore mmap mprotect mremap munmap
	exit exit_group futex getpid getppid gettid rseq sched_getaffinity sched_yield set_robust_list
	restart_syscall rt_sigaction rt_sigprocmask rt_sigreturn sigaltstack
	clock_getres clock_gettime clock_nanosleep gettimeofday nanosleep
	timer_create timer_delete timer_settime timerfd_create timerfd_gettime timerfd_settime
	getegid geteuid getgid getrandom getrlimit getrusage getuid prlimit64 sysinfo uname

	close dup dup3 faccessat faccessat2 fallocate fchmod fchmodat fcntl fdatasync flock fstat fstatfs fsync ftruncate
	getdents64 lseek mkdirat openat pread64 preadv pwrite64 pwritev read readlinkat readv
	renameat renameat2 statfs statx unlinkat write writev

	accept accept4 bind connect getpeername getsockname getsockopt listen recvfrom recvmmsg recvmsg
	sendfile sendmmsg sendmsg sendto setsockopt shutdown splice
	epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 eventfd2 pipe2 ppoll`

// allowedOn has the further system calls of each supported GOARCH, as go-seccomp-bpf names them.
var allowedOn = map[string]string{
	"amd64": "newfstatat access epoll_wait lstat open poll readlink rename stat unlink",
	"arm64": "fstatat",
}

// restricted returns the system calls that are allowed only with certain values of one argument.
func restricted() []seccomp.NameWithConditions {
	var list []seccomp.NameWithConditions
	only := func(name string, argument uint32, op seccomp.Operation, values ...uint64) {
		for _, v := range values {
			list = append(list, seccomp.NameWithConditions{Name: name, Conditions: seccomp.ArgumentConditions{{Argument: argument, Operation: op, Value: v}}})
		}
	}
	only("clone", 0, seccomp.BitsSet, unix.CLONE_THREAD)
	only("tgkill", 0, seccomp.Equal, uint64(os.Getpid())) // the runtime preempts its threads
	only("socket", 0, seccomp.Equal, unix.AF_INET, unix.AF_INET6, unix.AF_UNIX, unix.AF_NETLINK)
	only("ioctl", 1, seccomp.Equal, unix.SIOCINQ, unix.SIOCOUTQ) // the lengths of a socket's queues
	only("prctl", 0, seccomp.Equal, unix.PR_SET_VMA)             // the runtime names its memory
	return list
}

// policyFor returns the filter for a GOARCH. Loading it fails if the architecture lacks one of its names.
func policyFor(goarch string) (seccomp.Policy, error) {
	further, supported := allowedOn[goarch]
	if !supported {
		return seccomp.Policy{}, fmt.Errorf("the architecture %s is not supported", goarch)
	}
	return seccomp.Policy{
		DefaultAction: seccomp.ActionErrno,
		Syscalls: []seccomp.SyscallGroup{
			{Action: seccomp.ActionAllow, Names: strings.Fields(allowed + " " + further), NamesWithCondtions: restricted()},
			// Without clone3, glibc uses clone to start threads.
			{Action: seccomp.ActionErrno | seccomp.Action(unix.ENOSYS), Names: []string{"clone3"}},
		},
	}, nil
}

// filterSystemCalls makes every other system call fail with EPERM, in all threads.
func filterSystemCalls() error {
	policy, err := policyFor(runtime.GOARCH)
	if err == nil {
		err = seccomp.LoadFilter(seccomp.Filter{NoNewPrivs: true, Flag: seccomp.FilterFlagTSync, Policy: policy})
	}
	if err != nil {
		return fmt.Errorf("filter system calls: %w", err)
	}
	return nil
}
