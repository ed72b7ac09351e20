// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/bpffs"
)

// Process is a marked process. Zombies do not count.
type Process struct {
	Login   uint64
	PID     int
	Started session.Instant
	UID     uint32 // the real one
	Program string // at most 15 bytes, which the process can change
	// Command means that the process has executed another program than root's sshd. Otherwise it is a part of sshd.
	Command bool
	// Exiting means that the process runs no more code of its own. The kernel is still releasing what it had.
	Exiting bool
}

// Processes returns the marked processes. It can miss those that begin meanwhile: compare Login.Forks.
func (m *Marks) Processes() ([]Process, error) {
	m.mu.RLock()
	output, err := m.list.Open()
	m.mu.RUnlock()
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer output.Close() // read only

	data, err := io.ReadAll(retryingReader{output})
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}

	var all []Process
	index := map[uint32]int{} // by PID
	var record marksProcess
	raw := unsafe.Slice((*byte)(unsafe.Pointer(&record)), unsafe.Sizeof(record))
	for chunk := range slices.Chunk(data, len(raw)) {
		copy(raw, chunk)
		if i, isThread := index[record.Pid]; isThread {
			all[i].Exiting = all[i].Exiting && record.Exiting != 0
			continue
		}

		index[record.Pid] = len(all)
		all = append(all, Process{
			Login: record.Login, PID: int(record.Pid), Started: session.Instant(record.StartedBootNs), UID: record.Uid,
			Program: unix.ByteSliceToString(record.Program[:]),
			Command: marksKind(record.Kind) == marksKindKIND_COMMAND, Exiting: record.Exiting != 0,
		})
	}
	return all, nil
}

// retryingReader reads an iterator. The kernel returns EAGAIN after a million tasks without output.
type retryingReader struct{ io.Reader }

func (r retryingReader) Read(b []byte) (int, error) {
	for {
		if n, err := r.Reader.Read(b); !errors.Is(err, unix.EAGAIN) {
			return n, err
		}
	}
}

// Signal sends a signal to a process that Processes has returned. It reads the mark again through the descriptor that it
// signals, so it never hits another process with the same PID. Done is true if the process has got the signal or
// has gone, and false if it has another mark now, or none.
func (m *Marks) Signal(p Process, signal unix.Signal) (done bool, err error) {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		hasGone := errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
		if hasGone { // the last two mean that a thread has the number now
			return true, nil
		}
		return false, os.NewSyscallError("pidfd_open", err)
	}
	defer unix.Close(fd)

	var mark marksMark
	if err := m.maps.Marks.Lookup(new(int32(fd)), &mark); errors.Is(err, ebpf.ErrKeyNotExist) {
		return true, nil // a process that drops its mark keeps an empty one
	} else if err != nil {
		return false, fmt.Errorf("read the mark of process %d: %w", p.PID, err)
	}
	isCommand := marksKind(mark.Kind) == marksKindKIND_COMMAND
	if mark.Login != p.Login || isCommand != p.Command {
		return false, nil
	}

	err = unix.PidfdSendSignal(fd, signal, nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return false, fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return true, nil
}

// Trap makes the kernel kill the commands of ended logins at their next system call, until the result is closed. That
// stops processes which fork faster than they can be listed. Meanwhile, each system call on the host takes longer.
func (m *Marks) Trap() (io.Closer, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	attached, err := link.AttachTracing(link.TracingOptions{Program: m.trap})
	if err != nil {
		return nil, explain("attach the trap for system calls", err)
	}
	return attached, nil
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
				return logins, fmt.Errorf("take the mark from this process: %w", err)
			}
			if len(output) < 8 {
				break
			}
			logins = append(logins, binary.NativeEndian.Uint64(output))
		}
	}
	return slices.Compact(logins), nil
}

// IsSSHD reports whether the programs in the kernel take a process of root with this name for a part of sshd.
func IsSSHD(program string) bool {
	return program == "sshd" || program == "sshd-session" || program == "sshd-auth"
}
