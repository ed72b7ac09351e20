// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
	"github.com/curfew-proxy/curfew/bpf/verifier"
	"github.com/curfew-proxy/curfew/internal/util/denial"
)

// pinRoot has a directory for each instance. It is apart from the gate's pins, which each start of an agent removes.
const pinRoot = "curfew-processes"

var iterators = []string{"list", "unmark", "survey", "spread"}

// Marks gives access to the marks and records of one agent. It is safe for concurrent use, also by several processes.
type Marks struct {
	maps marksMaps

	mu    sync.RWMutex // only Renew changes the fields below
	trap  *ebpf.Program
	links map[string]link.Link // by the name of the pin; after Open, only the iterators
}

// Load loads and attaches the programs, and pins them for an instance. It keeps the marks of an earlier call. Each new
// program is attached before the old one goes, so no fork is missed. The caller must call Close.
func Load(instance string) (*Marks, error) {
	root, err := bpffs.Need()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(root, pinRoot, instance)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create pin directory: %w", err)
	}

	m, err := attach(dir)
	if err != nil {
		_ = os.Remove(dir) // only if it is empty
		return nil, err
	}
	if err := m.pin(dir); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// Try is Load without pins: everything goes away with Close.
func Try() (*Marks, error) { return attach("") }

// attach uses and pins the maps in dir, unless that is empty.
func attach(dir string) (_ *Marks, err error) {
	if err := checkHost(); err != nil {
		return nil, err
	}
	spec, err := loadMarks()
	if err != nil {
		return nil, err
	}
	if dir == "" {
		for _, m := range spec.Maps {
			m.Pinning = ebpf.PinNone
		}
	}

	var objects marksObjects
	if err := spec.LoadAndAssign(&objects, &ebpf.CollectionOptions{Maps: ebpf.MapOptions{PinPath: dir}}); err != nil {
		return nil, explain("load the programs that tag processes", err)
	}
	m := &Marks{maps: objects.marksMaps, trap: objects.Trap, links: map[string]link.Link{}}

	programs := map[string]*ebpf.Program{
		"on_fork": objects.OnFork, "on_exec": objects.OnExec, "list": objects.List, "unmark": objects.Unmark,
		"survey": objects.Survey, "spread": objects.Spread,
	}
	for _, program := range programs {
		defer program.Close() // its link keeps it
	}
	for _, name := range slices.Concat(iterators, []string{"on_exec", "on_fork"}) { // no mark before its exec is seen
		var attached link.Link
		if slices.Contains(iterators, name) {
			attached, err = link.AttachIter(link.IterOptions{Program: programs[name]})
		} else {
			attached, err = link.AttachTracing(link.TracingOptions{Program: programs[name]})
		}
		if err != nil {
			return nil, errors.Join(explain("attach "+name, err), m.Close())
		}
		m.links[name] = attached
	}
	return m, nil
}

// pin replaces each pin in one step.
func (m *Marks) pin(dir string) error {
	objects := map[string]interface{ Pin(string) error }{"trap": m.trap}
	for name, attached := range m.links {
		objects[name] = attached
	}

	next := filepath.Join(dir, "next")
	for name, object := range objects {
		_ = os.Remove(next) // an agent that was killed can have left it
		if err := object.Pin(next); err != nil {
			return fmt.Errorf("pin %s: %w", name, err)
		}
		if err := os.Rename(next, filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("pin %s: %w", name, err)
		}
	}
	return nil
}

// Open opens the pins of an instance, whose agent need not run. It loads no program. The error is os.ErrNotExist if the
// instance has no pins. See bpffs.Find for pids. The caller must call Close.
func Open(instance string, pids ...int) (*Marks, error) {
	root, err := bpffs.Find(pids...)
	if err != nil {
		return nil, err
	}
	return openPins(filepath.Join(root, pinRoot, instance))
}

// errSomePins must not be os.ErrNotExist, because there may be marked processes that a kill has to report.
var errSomePins = errors.New("the programs in the kernel are from an earlier release (hint: restart the agent)")

func openPins(dir string) (_ *Marks, err error) {
	m := &Marks{links: map[string]link.Link{}}
	defer func() {
		if _, listErr := os.Stat(filepath.Join(dir, "list")); listErr == nil && errors.Is(err, os.ErrNotExist) {
			err = errSomePins
		}
		if err != nil {
			err = errors.Join(fmt.Errorf("open process tags: %w", err), m.Close())
		}
	}()

	pinned := map[string]**ebpf.Map{
		"marks": &m.maps.Marks, "claims": &m.maps.Claims,
		"owners": &m.maps.Owners, "counts": &m.maps.Counts, "ended": &m.maps.Ended, "accounts": &m.maps.Accounts,
	}
	for name, field := range pinned {
		if *field, err = ebpf.LoadPinnedMap(filepath.Join(dir, name), nil); err != nil {
			return nil, err
		}
	}
	if m.trap, err = ebpf.LoadPinnedProgram(filepath.Join(dir, "trap"), nil); err != nil {
		return nil, err
	}

	for _, name := range iterators {
		iterator, err := bpffs.LoadIter(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		m.links[name] = iterator
	}
	return m, nil
}

// Renew is Load for the result of Open. It replaces the programs that an earlier release has pinned, while m is in use.
func (m *Marks) Renew(instance string) error {
	other, err := Load(instance)
	if err != nil {
		return err
	}

	m.mu.Lock()
	m.trap, other.trap = other.trap, m.trap
	m.links, other.links = other.links, m.links
	m.mu.Unlock()

	return other.Close()
}

// Close releases the descriptors. What is pinned goes on working.
func (m *Marks) Close() error {
	errs := []error{m.maps.Close(), m.trap.Close()}
	for _, attached := range m.links {
		errs = append(errs, attached.Close())
	}
	return errors.Join(errs...)
}

// Instances returns the names of the instances that have pins.
func Instances() ([]string, error) {
	root, err := bpffs.Find()
	var entries []os.DirEntry
	if err == nil {
		entries, err = os.ReadDir(filepath.Join(root, pinRoot))
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}

	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// Remove removes the pins of an instance, if it has any. The programs and all marks go with the last descriptor.
func Remove(instance string) error {
	root, err := bpffs.Find()
	if err != nil {
		return nil // so there are no pins
	}

	if err := os.RemoveAll(filepath.Join(root, pinRoot, instance)); err != nil {
		return fmt.Errorf("remove process tags: %w", err)
	}
	_ = os.Remove(filepath.Join(root, pinRoot)) // fails while other instances are in it
	return nil
}

// hostPIDNamespace is the inode of the first PID namespace: PROC_PID_INIT_INO.
const hostPIDNamespace = 0xeffffffc

// checkHost finds what the programs would lack without a clear error of the kernel.
func checkHost() error {
	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil {
		return errors.New("the kernel has no type information: /sys/kernel/btf/vmlinux is missing (hint: " +
			"use a kernel with CONFIG_DEBUG_INFO_BTF)")
	}

	var namespace unix.Stat_t
	if err := unix.Stat("/proc/self/ns/pid", &namespace); err == nil && namespace.Ino != hostPIDNamespace {
		return errors.New("the agent can't see the host's processes because it has its own PID namespace (hint: " +
			"start the container with --pid host, or the pod with hostPID: true)")
	}
	return nil
}

// explain adds the operation, and what the host may lack, to an error of the kernel.
func explain(operation string, err error) error {
	hint := "this requires Linux 5.19 or newer with CONFIG_BPF_EVENTS and CONFIG_FTRACE_SYSCALLS, " +
		"and without lockdown=confidentiality"
	switch refusal := verifier.Explain(err); {
	case refusal != nil:
		err = refusal
		hint = refusal.Hint
	case errors.Is(err, ebpf.ErrMapIncompatible):
		hint = "another Curfew release pinned them; to discard all process tags, remove /sys/fs/bpf/" + pinRoot
	case errors.Is(err, os.ErrPermission):
		hint = denial.Hint("run as root, or with CAP_BPF and CAP_PERFMON", denial.BPF, denial.Perfmon)
	}
	return fmt.Errorf("%s: %w (hint: %s)", operation, err, hint)
}
