// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Process is a process of the host. Zombies do not count.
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
	// Spared means that the command outlives the end of its login: see Marks.Spare.
	Spared bool

	// Only Survey sets the following fields.

	Parent int // for the helper of a FUSE daemon, that daemon
	// Account is the Unix user who has logged in, also under sudo, or else UID. Root's daemons have NoAccount.
	Account uint32
	// Shared says why others probably depend on a marked process. It is empty, api.SharedScope or api.SharedMount.
	Shared string
	// Scope is the unit of systemd for api.SharedScope.
	Scope string
}

// NoAccount is a value of Process.Account.
const NoAccount = ^uint32(0)

func (r *marksProcess) decode() Process {
	return Process{
		Login: r.Login, PID: int(r.Pid), Started: session.Instant(r.StartedBootNs), UID: r.Uid,
		Program: unix.ByteSliceToString(r.Program[:]), Exiting: r.Exiting != 0,
		Command: isCommand(r.Kind), Spared: marksKind(r.Kind) == marksKindKIND_SPARED,
	}
}

func isCommand(kind uint32) bool {
	return marksKind(kind) == marksKindKIND_COMMAND || marksKind(kind) == marksKindKIND_SPARED
}

// Processes returns the marked processes. It can miss those that begin meanwhile: compare Login.Forks.
func (m *Marks) Processes() ([]Process, error) {
	records, err := iterate[marksProcess](m, "list")
	if err != nil {
		return nil, err
	}

	all := make([]Process, len(records))
	for i := range records {
		all[i] = records[i].decode()
	}
	return mergeThreads(all), nil
}

// Survey is Processes with all fields, and with the processes that have no mark. Their Login is zero. It takes longer.
func (m *Marks) Survey() ([]Process, error) {
	records, err := iterate[marksFacts](m, "survey")
	if err != nil {
		return nil, err
	}
	return mergeThreads(classify(records, cgroupOf)), nil
}

// mergeThreads keeps one element for each process: that of a thread which still runs, if there is one.
func mergeThreads(threads []Process) (all []Process) {
	index := map[int]int{} // by PID
	for _, p := range threads {
		i, isKnown := index[p.PID]
		if !isKnown {
			index[p.PID] = len(all)
			all = append(all, p)
		} else if all[i].Exiting {
			all[i] = p
		}
	}
	return all
}

// iterate runs an iterator, and returns its output.
func iterate[Record any](m *Marks, name string) (records []Record, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	output, err := m.links[name].(*link.Iter).Open()
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	defer output.Close() // read only

	data, err := io.ReadAll(retryingReader{output})
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}

	var record Record
	raw := unsafe.Slice((*byte)(unsafe.Pointer(&record)), unsafe.Sizeof(record))
	for chunk := range slices.Chunk(data, len(raw)) {
		copy(raw, chunk)
		records = append(records, record)
	}
	return records, nil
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

// Signal sends a signal to a process that Processes has returned. Done is true if the process has got the signal or
// has gone, and false if it has another mark now, or none.
func (m *Marks) Signal(p Process, signal unix.Signal) (done bool, err error) {
	return m.withMark(p, func(pidfd int, _ marksMark) error {
		err := unix.PidfdSendSignal(pidfd, signal, nil, 0)
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("signal process %d: %w", p.PID, err)
		}
		return nil
	})
}

// withMark acts on a process if that still has its mark. It reads the mark through the descriptor that it passes on, so
// it never hits a stranger's process with the same PID. Done is as for Signal.
func (m *Marks) withMark(p Process, act func(pidfd int, mark marksMark) error) (done bool, err error) {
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
		return false, fmt.Errorf("read the tag of process %d: %w", p.PID, err)
	}
	isSpared := marksKind(mark.Kind) == marksKindKIND_SPARED
	if mark.Login != p.Login || isCommand(mark.Kind) != p.Command || isSpared != p.Spared {
		return false, nil
	}

	err = act(fd, mark)
	return err == nil, err
}

// Trap makes the kernel kill the commands of ended logins at their next system call, until the result is closed. That
// stops processes which fork faster than they can be listed. Meanwhile, each system call on the host takes longer.
func (m *Marks) Trap() (io.Closer, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	attached, err := link.AttachTracing(link.TracingOptions{Program: m.trap})
	if err != nil {
		return nil, explain("attach the system call trap", err)
	}
	return attached, nil
}

// IsSSHD reports whether the programs in the kernel take a process of root with this name for a part of sshd.
func IsSSHD(program string) bool {
	return program == "sshd" || program == "sshd-session" || program == "sshd-auth"
}
