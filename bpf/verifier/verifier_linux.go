// SPDX-License-Identifier: Apache-2.0

// Package verifier explains why the kernel's verifier rejected a BPF program. It doesn't load anything.
package verifier

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/util/denial"
)

const (
	hintLockdown  = "kernel lockdown=confidentiality blocks these programs: boot with lockdown=integrity"
	hintOldKernel = "use Linux 5.19 or newer"
	hintNewKernel = "this kernel is new enough: upgrade Curfew, or report this message and boot a kernel " +
		"from the list in docs/reference/platforms.md"
)

// HintDenied returns the advice for a process that may not use BPF.
func HintDenied() string {
	return denial.Hint("run as root, or with CAP_BPF, CAP_PERFMON, and CAP_NET_ADMIN",
		denial.BPF, denial.Perfmon, denial.NetAdmin)
}

// shownLines is how much of the verifier's log a Refusal has.
const shownLines = 4

// Refusal is an error with the kernel's release, the program's name and the verifier's last lines, all on one line.
type Refusal struct {
	Hint string // what the operator can do
	// Unprivileged means that this process lacks capabilities. With them, the kernel may take the program.
	Unprivileged bool

	text  string
	cause error
}

func (r *Refusal) Error() string { return r.text }
func (r *Refusal) Unwrap() error { return r.cause }

// Explain takes the error of a load. It returns nil unless the verifier has read a program and refused it.
func Explain(err error) *Refusal {
	refused, ok := errors.AsType[*ebpf.VerifierError](err)
	if !ok || len(refused.Log) == 0 {
		return nil
	}

	h := thisHost()
	lines := strings.Join(refused.Log[max(0, len(refused.Log)-shownLines):], " | ")
	summary := strings.Replace(err.Error(), refused.Error(), refused.Cause.Error(), 1)
	return &Refusal{
		Hint:         h.hintFor(refused),
		Unprivileged: !h.privileged,
		text: fmt.Sprintf("Linux %s rejected a BPF program: %s; "+
			"last lines from the verifier: %s", h.release, summary, lines),
		cause: err,
	}
}

// host has the facts on which the verifier's rules depend.
type host struct {
	release    string
	privileged bool   // otherwise, much stricter rules apply
	lockdown   string // all modes, with the present one in brackets; empty if unknown, as in most containers
}

func thisHost() host {
	var names unix.Utsname
	_ = unix.Uname(&names) // fails only for a bad address

	var sets [2]unix.CapUserData
	_ = unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) // likewise
	has := func(capability int) bool { return sets[capability/32].Effective&(1<<(capability%32)) != 0 }

	modes, _ := os.ReadFile("/sys/kernel/security/lockdown")
	return host{
		release:    unix.ByteSliceToString(names.Release[:]),
		privileged: has(unix.CAP_SYS_ADMIN) || has(unix.CAP_BPF) && has(unix.CAP_PERFMON),
		lockdown:   string(modes),
	}
}

// hintFor does not go by the error number: the verifier answers "permission denied" for most faults of a program.
func (h host) hintFor(refused *ebpf.VerifierError) string {
	var major, minor int
	_, _ = fmt.Sscanf(h.release, "%d.%d", &major, &minor) // each release begins like that

	mayBeLockedDown := h.lockdown == "" && strings.Contains(refused.Error(), "bpf_probe_read")
	switch {
	case !h.privileged:
		return HintDenied()
	case strings.Contains(h.lockdown, "[confidentiality]") || mayBeLockedDown:
		return hintLockdown
	case major < 5 || major == 5 && minor < 19:
		return hintOldKernel
	}
	return hintNewKernel
}
