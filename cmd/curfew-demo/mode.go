// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/bpf"
)

// kernelNeeds ends the first and the last line of a demo without the kernel's part.
const kernelNeeds = "It requires root, with permission to load BPF programs and create cgroups. " +
	"You have that on a host or virtual machine, but not in most containers."

// mode is how the demo's agents can run on this host.
type mode struct {
	user     string // of the proxy process
	noKernel error  // why the kernel cannot enforce; nil if it can
}

// findMode tries what an agent does at its start. The user ID does not tell: root in a container may not load BPF.
func findMode() (mode, error) {
	const nobody = "nobody"
	err := tryUser(nobody)
	if err == nil {
		return mode{user: nobody, noKernel: tryKernel()}, nil
	}

	if os.Geteuid() == 0 {
		return mode{}, fmt.Errorf("%w; the proxy process never runs as root, so run the demo as an ordinary user", err)
	}
	return mode{user: strconv.Itoa(os.Geteuid()), noKernel: err}, nil
}

func (m mode) inKernel() bool { return m.noKernel == nil }

// enforcement returns the value for the agents' configuration.
func (m mode) enforcement() string {
	if m.inKernel() {
		return config.EnforceKernel
	}
	return config.EnforceUserspace
}

// tryUser gives a temporary file to a user.
func tryUser(name string) error {
	uid, gid, err := config.LookupUser(name)
	if err != nil {
		return err
	}

	f, err := os.CreateTemp("", "curfew-demo-")
	if err != nil {
		return err
	}
	defer f.Close() // nothing is written
	if err := os.Remove(f.Name()); err != nil {
		return err
	}

	if err := f.Chown(int(uid), int(gid)); err != nil {
		return fmt.Errorf("change file owner to %s: %w", name, errors.Unwrap(err))
	}
	return nil
}

// tryKernel loads and pins the BPF programs, attaches them to a new cgroup, and removes all that again.
func tryKernel() (err error) {
	objects, err := bpf.Load(bpf.Config{Instance: instance, Sessions: 8})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, objects.Unpin()) }()

	cgroup, err := bpf.CreateCgroup(instance)
	if err != nil {
		return err
	}
	return errors.Join(objects.AttachGate(cgroup), bpf.RemoveCgroup(cgroup))
}
