// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// busyWait is how long a busy poller waits for the next event. It delays a stop of the collector by as much.
	busyWait = time.Millisecond
	// busyAfter is how many events without a pause of busyWait make a poller busy. The change itself costs CPU time.
	busyAfter = 64
)

// poller waits for the events of an epoll instance, in one of two ways:
//
//	resting --busyAfter events without a pause--> busy --a pause--> resting
//
// A resting poller sleeps in Go's scheduler, without a thread and without a timer. A busy one sleeps in the kernel, and
// keeps its processor (P) meanwhile. So an event wakes one thread, which goes on at once.
//
// Go's poller cannot be told to ignore a descriptor for a while. So it watches a second epoll instance, the bell, which
// watches the first one only while the poller rests.
type poller struct {
	fd   int
	bell *os.File
	raw  syscall.RawConn // of bell
	// peers is the number of pollers of the proxy. They are busy only if Go has more processors than that.
	peers int

	busy   bool
	streak int // events since the last pause
	events [128]unix.EpollEvent
	n      int                // of events
	check  func(uintptr) bool // stored, because each new method value would be an allocation
}

func newPoller(peers int) (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	p := &poller{fd: fd, peers: peers}
	p.check = func(uintptr) bool { return p.poll(0) }
	if err := p.openBell(); err != nil {
		p.close()
		return nil, fmt.Errorf("epoll: %w", err)
	}
	return p, nil
}

func (p *poller) openBell() error {
	bell, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	err = errors.Join(
		unix.SetNonblock(bell, true), // otherwise os would not use its poller
		unix.EpollCtl(bell, unix.EPOLL_CTL_ADD, p.fd, &unix.EpollEvent{Events: unix.EPOLLIN}))
	p.bell = os.NewFile(uintptr(bell), "epoll")
	if err == nil {
		p.raw, err = p.bell.SyscallConn()
	}
	return err
}

// wait returns the next events. They are valid until the next call.
func (p *poller) wait() []unix.EpollEvent {
	if p.busy {
		if p.poll(busyWait) {
			return p.events[:p.n]
		}
		p.setBusy(false)
	}
	began := time.Now()
	_ = p.raw.Read(p.check) // fails only after close
	if p.streak += p.n; time.Since(began) >= busyWait {
		p.streak = 0
	}
	if p.streak >= busyAfter {
		p.setBusy(runtime.GOMAXPROCS(0) > p.peers)
		// This goroutine may have taken the thread that waited for all other sockets and for timers. Gosched starts
		// another one. The system call in setBusy has woken the monitor, which interrupts goroutines that run for long.
		runtime.Gosched()
	}
	return p.events[:p.n]
}

// poll reports whether it has got events within a time.
func (p *poller) poll(timeout time.Duration) bool {
	p.n, _ = rawResult(unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.fd), uintptr(unsafe.Pointer(&p.events[0])),
		uintptr(len(p.events)), uintptr(timeout.Milliseconds()), 0, 0)) // fails only if a signal interrupts it
	return p.n > 0
}

func (p *poller) setBusy(busy bool) {
	p.busy, p.streak = busy, 0
	event := unix.EpollEvent{Events: unix.EPOLLIN}
	if busy {
		event.Events = 0
	}
	_ = p.raw.Control(func(bell uintptr) {
		_, _, _ = unix.Syscall6(unix.SYS_EPOLL_CTL, bell, unix.EPOLL_CTL_MOD, uintptr(p.fd),
			uintptr(unsafe.Pointer(&event)), 0, 0) // allocates nothing, so it cannot fail
	})
}

// close must not be called during wait.
func (p *poller) close() {
	p.bell.Close()
	unix.Close(p.fd)
}
