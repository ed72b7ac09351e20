// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/curfew-proxy/curfew/bpf/bpffs"
)

// MaxRounds limits how often a caller looks again for the children that processes have started while their marks changed.
const MaxRounds = 8

// Spare lets commands and their later children outlive the end of their login, or takes that back. They keep their marks.
func (m *Marks) Spare(commands []Process, spared bool) error {
	kind := marksKindKIND_COMMAND
	if spared {
		kind = marksKindKIND_SPARED
	}
	return m.change(commands, func(mark *marksMark) { mark.Kind = uint32(kind) })
}

// UnmarkTree takes the marks from a process and from its descendants. It returns how many have had one.
func (m *Marks) UnmarkTree(root Process) (unmarked int, err error) {
	for range MaxRounds {
		all, err := m.Survey()
		if err != nil {
			return unmarked, err
		}

		var marked []Process
		isRoot := func(p *Process) bool { return p.PID == root.PID && p.Started == root.Started }
		walkTrees(all, isRoot, func(p, _ *Process) {
			if p.Login == root.Login {
				marked = append(marked, *p)
			}
		})
		if len(marked) == 0 {
			return unmarked, nil
		}

		if err := m.change(marked, func(mark *marksMark) { mark.Login = 0 }); err != nil {
			return unmarked, err
		}
		unmarked += len(marked)
	}
	return unmarked, fmt.Errorf("process %d is forking too quickly and still has tagged children: try again", root.PID)
}

// change edits the marks of processes. User space reaches only the first thread of each, so an iterator does the others.
func (m *Marks) change(processes []Process, edit func(*marksMark)) error {
	if _, err := iterate[byte](m, "spread"); err != nil { // with old pins, change nothing
		return err
	}

	var errs []error
	for _, p := range processes {
		_, err := m.withMark(p, func(pidfd int, mark marksMark) error {
			edit(&mark)
			return unlessMissing("change a process tag", m.maps.Marks.Update(new(int32(pidfd)), &mark, ebpf.UpdateExist))
		})
		errs = append(errs, err)
	}

	_, err := iterate[byte](m, "spread")
	return errors.Join(append(errs, err)...)
}

// Unmark takes the marks of all instances from this process, and returns the logins that it had. It loads no program.
func Unmark() (logins []uint64, err error) {
	instances, err := Instances()
	if len(instances) == 0 {
		return nil, err
	}
	root, err := bpffs.Find()
	if err != nil {
		return nil, err
	}

	for _, instance := range instances {
		for { // a thread that still had the mark can have started another
			output, err := os.ReadFile(filepath.Join(root, pinRoot, instance, "unmark"))
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return logins, fmt.Errorf("remove this process's tag: %w", err)
			}
			if len(output) < 8 {
				break
			}
			logins = append(logins, binary.NativeEndian.Uint64(output))
		}
	}
	return slices.Compact(logins), nil
}
