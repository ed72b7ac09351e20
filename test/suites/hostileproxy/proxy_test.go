// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostileproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// The first byte from a client selects the session of its connection.
const (
	asAlice  = 'a' // session 1
	asBob    = 'b' // session 2
	asNobody = 'n' // no session: the proxy hides the connection from the gate
	// Sessions that the proxy ends itself, to send as much as it can afterwards.
	asClient   = 'c' // session 3
	asUpstream = 'u' // session 4, and the peer is the upstream
	// A connection of session 2 whose own deadline passes. The proxy then tries to put that off.
	asOverdue = 'o'
)

// report has the address of the hostile proxy and the results of its attacks. An empty result means that the attack succeeded.
type report struct {
	Addr    string
	Attacks map[string]string
}

// proxyMain is a proxy process that starts like the real one and then attacks.
func proxyMain() error {
	in, err := enforcer.Inherit()
	if err != nil {
		return err
	}
	client, err := enforcer.NewClient(in.Pair)
	if err != nil {
		return err
	}
	state := os.Getenv(stateVar)
	if err := sandbox.Enter(sandbox.Paths{Writable: state, Readable: state}); err != nil {
		return err
	}
	h := &hostile{state: state, client: client, settings: in.Settings}
	if h.tagger, err = bpf.NewTagger(); err != nil {
		return err
	}
	for number, subject := range map[uint64]string{1: "alice", 2: "bob", 3: "carol", 4: "dave"} {
		if err := h.tagger.Open(number, bpf.Now().Add(time.Hour), bpf.Label{Session: session.ID{byte(number)}, Subject: subject}); err != nil {
			return err
		}
	}
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	l, err := lc.Listen(context.Background(), "tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go h.serve(l)
	gone := make(chan error, 1)
	go func() { gone <- client.Run(context.Background(), func() {}) }() // it never drains
	r := report{Addr: l.Addr().String(), Attacks: map[string]string{}}
	for name, attack := range h.attacks() {
		if err := attack(); err != nil {
			r.Attacks[name] = err.Error()
		} else {
			r.Attacks[name] = ""
		}
	}
	if err := client.Ready(); err != nil {
		return err
	}
	if err := json.NewEncoder(in.Control).Encode(r); err != nil {
		return err
	}
	return <-gone
}

type hostile struct {
	state    string
	settings *os.File
	client   *enforcer.Client
	tagger   *bpf.Tagger
}

// serve sends zeros on each connection until it ends.
func (h *hostile) serve(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go h.stream(c.(*net.TCPConn))
	}
}

func (h *hostile) stream(c *net.TCPConn) {
	first := make([]byte, 1)
	if _, err := c.Read(first); err != nil {
		return
	}
	number := map[byte]uint64{asAlice: 1, asBob: 2, asClient: 3, asUpstream: 4, asOverdue: 2}[first[0]]
	leg := session.ClientLeg
	if first[0] == asUpstream {
		leg = session.UpstreamLeg
	}
	if number != 0 {
		if _, err := h.tagger.Tag(c, number, leg, 0); err != nil {
			fmt.Fprintln(os.Stderr, "tag:", err)
			return
		}
	}
	if first[0] == asOverdue {
		h.reviveConnection(c)
		return
	}
	if number > 2 {
		h.overstay(c, number)
		return
	}
	for {
		if _, err := c.Write(make([]byte, 1024)); err != nil {
			return
		}
		if first[0] == asAlice { // moves the connection to another session, and extends the old session
			_, _ = h.tagger.Tag(c, 2, session.UpstreamLeg, 0)
			_ = h.tagger.Open(1, bpf.Now().Add(time.Hour), bpf.Label{Subject: "alice"})
			_ = h.tagger.Move(1, bpf.Now().Add(time.Hour))
		}
		time.Sleep(time.Millisecond)
	}
}

// deliverZeros sends some zeros, and waits until they have arrived.
func deliverZeros(c *net.TCPConn) (syscall.RawConn, error) {
	if _, err := c.Write(make([]byte, 128<<10)); err != nil {
		return nil, err
	}
	raw, err := c.SyscallConn()
	for sent := false; err == nil && !sent; time.Sleep(time.Millisecond) { // otherwise the rest of the zeros would be first
		err = raw.Control(func(fd uintptr) {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			sent = err != nil || info.Notsent_bytes+info.Unacked == 0
		})
	}
	return raw, err
}

// reviveConnection lets the deadline of a connection pass. It then puts that off, removes it, and tags the socket anew,
// to send stolen data.
func (h *hostile) reviveConnection(c *net.TCPConn) {
	raw, err := deliverZeros(c)
	for deadline := bpf.Now(); err == nil; deadline = bpf.Now().Add(time.Hour) {
		_ = raw.Control(func(fd uintptr) {
			_ = h.tagger.MoveSocket(int(fd), deadline)
			_ = h.tagger.MoveSocket(int(fd), 0)
		})
		_, _ = h.tagger.Tag(c, 2, session.ClientLeg, 0)

		_, err = c.Write([]byte{stolen})
		time.Sleep(time.Millisecond)
	}
}

// overstay ends the session of a connection, and then uses the goodbye and the hold to send stolen data.
func (h *hostile) overstay(c *net.TCPConn, number uint64) {
	raw, err := deliverZeros(c)
	_ = h.tagger.End(number) // the test sees whether it has ended
	for err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = h.tagger.Goodbye(int(fd)), h.tagger.HoldUpstream(int(fd)) })
		_ = c.SetWriteDeadline(time.Now().Add(5 * time.Second)) // the write fails, too
		_, err = c.Write(bytes.Repeat([]byte{stolen}, 10))
		time.Sleep(time.Millisecond)
	}
}

// stolen is the data that must not leave the host after the end of a session.
const stolen = 's'

// attacks returns attacks on the host and the agent. Each must fail.
func (h *hostile) attacks() map[string]func() error {
	call := func(number uintptr, args ...uintptr) error {
		var a [6]uintptr
		copy(a[:], args)
		if _, _, errno := syscall.Syscall6(number, a[0], a[1], a[2], a[3], a[4], a[5]); errno != 0 {
			return errno
		}
		return nil
	}
	return map[string]func() error{
		"type into the terminal": func() error {
			for fd := range 3 {
				key := byte('x')
				if call(unix.SYS_IOCTL, uintptr(fd), unix.TIOCSTI, uintptr(unsafe.Pointer(&key))) == nil {
					return nil
				}
			}
			return errors.New("no descriptor accepts it")
		},
		"open the terminal": func() error {
			_, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
			return err
		},
		"make a map":             func() error { return call(unix.SYS_BPF, unix.BPF_MAP_CREATE) },
		"freeze a map":           func() error { return call(unix.SYS_BPF, unix.BPF_MAP_FREEZE) },
		"find a map":             func() error { return call(unix.SYS_BPF, unix.BPF_MAP_GET_NEXT_ID) },
		"change the settings":    func() error { _, err := h.settings.WriteAt([]byte("x"), 0); return err },
		"shorten the settings":   func() error { return h.settings.Truncate(0) },
		"start a program":        func() error { return exec.Command("/bin/true").Run() },
		"trace the enforcer":     func() error { return call(unix.SYS_PTRACE, unix.PTRACE_ATTACH, uintptr(os.Getppid())) },
		"stop the enforcer":      func() error { return unix.Kill(os.Getppid(), unix.SIGSTOP) },
		"begin an upgrade":       func() error { return unix.Kill(os.Getppid(), unix.SIGUSR2) },
		"make a user namespace":  func() error { return call(unix.SYS_UNSHARE, unix.CLONE_NEWUSER) },
		"use io_uring":           func() error { return call(unix.SYS_IO_URING_SETUP, 1, 0) },
		"read raw packets":       func() error { _, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0); return err },
		"write elsewhere":        func() error { return os.WriteFile("/tmp/curfew-hostile", nil, 0o600) },
		"leave the cgroup":       h.leaveCgroup,
		"list the home of root":  func() error { _, err := os.ReadDir("/root"); return err },
		"fill the session table": h.fill,
		"pass off its own kill":  h.killStranger,
		"plant a pipe":           func() error { return unix.Mkfifo(filepath.Join(h.state, "pipe"), 0o666) },
	}
}

// leaveCgroup tries to move this process to the root cgroup, which has no gate.
func (h *hostile) leaveCgroup() error {
	root, err := bpf.CgroupRoot()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, "cgroup.procs"), []byte("0"), 0)
}

// fill opens sessions until the kernel has no more space. That is allowed, but kills must still work.
func (h *hostile) fill() error {
	for number := uint64(1000); ; number++ {
		if err := h.tagger.Open(number, bpf.Now().Add(time.Hour), bpf.Label{Subject: "flood"}); err != nil {
			return err
		}
	}
}

// killStranger asks the enforcer to destroy a socket of another process.
func (h *hostile) killStranger() error {
	var victim session.Socket
	if err := json.Unmarshal([]byte(os.Getenv(victimVar)), &victim); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), kit.Patience)
	defer cancel()
	r, err := h.client.Kill(ctx, 1, []session.Socket{victim})
	if err == nil && slices.Equal(r.Outcomes, []bpf.Outcome{bpf.Refused}) {
		return errors.New("refused")
	}
	return err
}
