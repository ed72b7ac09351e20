// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// tickInterval is how often a busy poller wakes without an event. It can delay a stop of the collector by as much.
	tickInterval = time.Millisecond
	// busyAfter is how many events without a pause of tickInterval make a poller busy. The change itself costs CPU time.
	busyAfter = 64
	// yieldAfter is how many bytes of payload a loop relays before it offers its CPU to other threads.
	yieldAfter = 256 << 10
	// tickSlot is in the events of poller.ticker.
	tickSlot = -2
)

// poller waits for the events of an epoll instance, in one of two ways:
//
//	resting --busyAfter events without a pause--> busy --no event between two ticks--> resting
//
// A resting poller sleeps in Go's scheduler, without a thread and without a timer. A busy one sleeps in the kernel, and
// keeps its processor (P) meanwhile. So an event wakes one thread, which goes on at once.
//
// A kill must not wait behind payload, and two things could make it wait. A resting poller runs on the thread that also
// watches all other sockets, so payload counts as events, and a fast stream moves the poller to a thread of its own.
// The kernel can still make the kill's thread wait behind that one for several milliseconds, so the poller yields.
type poller struct {
	fd int
	// Go's poller cannot be told to ignore a descriptor for a while. So it watches a second epoll instance, the bell.
	// That watches fd only while the poller rests.
	bell *os.File
	raw  syscall.RawConn // of bell
	// ticker is a timerfd that runs while the poller is busy. A short timeout for each wait would do the same, but
	// setting the hardware's timer so often is slow, above all in virtual machines.
	ticker int
	// peers is the number of pollers of the proxy. They are busy only if Go has more processors than that.
	peers int

	busy   bool
	streak int // events since the last pause, or while busy since the last tick
	moved  int // bytes of payload since the last yield
	buffer [128]unix.EpollEvent
	events []unix.EpollEvent  // in buffer
	check  func(uintptr) bool // stored, because each new method value would be an allocation
}

func newPoller(peers int) (*poller, error) {
	p := &poller{fd: -1, ticker: -1, peers: peers}
	p.check = func(uintptr) bool { return p.poll(0) }
	if err := p.open(); err != nil {
		p.close()
		return nil, fmt.Errorf("epoll: %w", err)
	}
	return p, nil
}

func (p *poller) open() (err error) {
	if p.fd, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return err
	}
	if p.ticker, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC); err != nil {
		return err
	}
	bell, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	err = errors.Join(
		unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, p.ticker, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: tickSlot}),
		unix.EpollCtl(bell, unix.EPOLL_CTL_ADD, p.fd, &unix.EpollEvent{Events: unix.EPOLLIN}),
		unix.SetNonblock(bell, true)) // otherwise os would not use its poller
	if p.bell = os.NewFile(uintptr(bell), "epoll"); err == nil {
		p.raw, err = p.bell.SyscallConn()
	}
	return err
}

// noteRead counts a read of n bytes. A full record takes about as much work as an event.
func (p *poller) noteRead(n int) {
	p.streak += n / maxPayload
	p.moved += n
}

// wait returns the next events. They are valid until the next call.
func (p *poller) wait() []unix.EpollEvent {
	if p.moved >= yieldAfter {
		p.moved = 0
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // cannot fail
	}

	for p.busy {
		if p.waitBusy(); len(p.events) > 0 {
			return p.events
		}
	}
	began := time.Now()
	_ = p.raw.Read(p.check) // fails only after close
	if p.streak += len(p.events); time.Since(began) >= tickInterval {
		p.streak = 0
	}
	if p.streak >= busyAfter {
		p.setBusy(runtime.GOMAXPROCS(0) > p.peers)
		// This goroutine may have taken the thread that waited for all other sockets and for timers. Gosched starts
		// another one. The system calls of setBusy have woken the monitor, which interrupts long-running goroutines.
		runtime.Gosched()
	}
	return p.events
}

// waitBusy waits for events or a tick.
func (p *poller) waitBusy() {
	p.poll(-1)
	all := len(p.events)
	p.events = slices.DeleteFunc(p.events, func(e unix.EpollEvent) bool { return e.Fd == tickSlot })
	if p.streak += len(p.events); len(p.events) == all {
		return
	}
	if p.streak == 0 {
		p.setBusy(false)
		return
	}
	var ticks uint64
	_, _, _ = unix.RawSyscall(unix.SYS_READ, uintptr(p.ticker), uintptr(unsafe.Pointer(&ticks)), 8) // resets the event
	p.streak = 0
}

// poll reports whether it has got events. The timeout is that of epoll_wait(2).
func (p *poller) poll(timeout int) bool {
	n, _ := rawResult(unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.fd), uintptr(unsafe.Pointer(&p.buffer[0])),
		uintptr(len(p.buffer)), uintptr(timeout), 0, 0)) // fails only if a signal interrupts it
	p.events = p.buffer[:n]
	return n > 0
}

// setBusy changes the way to wait. The kernel allocates nothing for its calls, so they cannot fail.
func (p *poller) setBusy(busy bool) {
	p.busy, p.streak = busy, 0
	ring, ticks := unix.EpollEvent{Events: unix.EPOLLIN}, unix.ItimerSpec{}
	if busy {
		interval := unix.NsecToTimespec(int64(tickInterval))
		ring.Events, ticks = 0, unix.ItimerSpec{Value: interval, Interval: interval}
	}
	_ = unix.TimerfdSettime(p.ticker, 0, &ticks, nil) // also resets its event
	_ = p.raw.Control(func(bell uintptr) {
		_, _, _ = unix.Syscall6(unix.SYS_EPOLL_CTL, bell, unix.EPOLL_CTL_MOD, uintptr(p.fd),
			uintptr(unsafe.Pointer(&ring)), 0, 0) // not raw, unlike unix.EpollCtl: see wait
	})
}

// close must not be called during wait.
func (p *poller) close() {
	p.bell.Close() // it may be nil
	unix.Close(p.ticker)
	unix.Close(p.fd)
}
