// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sandbox

import (
	"slices"
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
)

func TestFilterFitsEachShippedArchitecture(t *testing.T) {
	// The numbers are the kernel's for newfstatat, which os.Stat calls.
	for goarch, stat := range map[string]int{"amd64": 262, "arm64": 79} {
		t.Run(goarch, func(t *testing.T) {
			machine, err := arch.GetInfo(goarch)
			if err != nil {
				t.Fatal(err)
			}
			policy, err := policyFor(goarch)
			if err != nil {
				t.Fatal(err)
			}
			for _, group := range policy.Syscalls {
				names := slices.Clone(group.Names)
				for _, call := range group.NamesWithCondtions {
					names = append(names, call.Name)
				}
				for _, name := range names {
					if _, known := machine.SyscallNames[name]; !known {
						t.Errorf("there is no system call %s", name)
					}
				}
			}
			if name := machine.SyscallNumbers[stat]; !slices.Contains(policy.Syscalls[0].Names, name) {
				t.Errorf("%s is forbidden", name)
			}
		})
	}
}

func TestUnknownArchitectureIsAnError(t *testing.T) {
	if _, err := policyFor("386"); err == nil {
		t.Error("386 gets a filter, although no list has its system calls")
	}
}
