// SPDX-License-Identifier: Apache-2.0

// Package denial gives advice when the kernel denies an operation to this process. It never tells root to become root.
// It only reads /proc and /sys, and changes nothing.
package denial

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Capability is one of Linux's privileges, with its bit in the sets of a process.
type Capability struct {
	name string
	bit  uint
}

// The capabilities that Curfew's BPF programs need.
var (
	NetAdmin = Capability{"CAP_NET_ADMIN", 12}
	Perfmon  = Capability{"CAP_PERFMON", 38}
	BPF      = Capability{"CAP_BPF", 39}
)

// asService is the way out of an administrator's confinement: systemd starts the command in the domain of a service.
const asService = "run the command through systemd, as in `systemd-run --wait curfew kill --subject NAME`, " +
	"and read its output in the journal; see docs/reference/platforms.md#hardened-hosts"

// Hint returns the advice for a permission error. An ordinary user gets forUser. Root gets the likely cause, which can
// be that it lacks some of the needed capabilities.
func Hint(forUser string, needed ...Capability) string {
	if os.Geteuid() != 0 {
		return forUser
	}
	return thisProcess().causeForRoot(needed)
}

// process has the facts that can limit root.
type process struct {
	capabilities uint64 // the effective set
	label        string // from a security module; empty without one
	selinux      bool   // SELinux enforces its policy
}

// thisProcess takes a file that it cannot read for an empty one.
func thisProcess() process {
	read := func(path string) string {
		content, _ := os.ReadFile(path)
		return strings.Trim(string(content), "\x00\n")
	}
	p := process{label: read("/proc/self/attr/current"), capabilities: ^uint64(0)}

	// A confined domain may be unable to read the mode. Without a policy, the label has no fields.
	p.selinux = strings.Count(p.label, ":") >= 2 && read("/sys/fs/selinux/enforce") != "0"

	for line := range strings.Lines(read("/proc/self/status")) {
		if set, ok := strings.CutPrefix(line, "CapEff:"); ok {
			p.capabilities, _ = strconv.ParseUint(strings.TrimSpace(set), 16, 64) // the kernel writes a number
		}
	}
	return p
}

func (p process) causeForRoot(needed []Capability) string {
	var missing []string
	for _, c := range needed {
		if p.capabilities&(1<<c.bit) == 0 {
			missing = append(missing, c.name)
		}
	}
	profile, apparmor := strings.CutSuffix(p.label, " (enforce)")

	switch {
	case len(missing) > 0:
		return "this process lacks " + strings.Join(missing, ", ") + ": add what's missing to its container or systemd unit"
	case apparmor:
		return fmt.Sprintf("AppArmor is probably blocking this for the %s profile; %s", profile, asService)
	case p.selinux:
		domain := strings.Split(p.label, ":")[2]
		return fmt.Sprintf("SELinux is probably blocking this for the %s domain; %s", domain, asService)
	}
	return "something is restricting root, probably a container, sandbox, or security module: " +
		"log in to the host itself and try again, and check the kernel log"
}
