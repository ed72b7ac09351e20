// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const selfTestTimeout = 20 * time.Second

// SelfTest tries the mechanism with programs and marks of its own. It plays sshd, starts a command, and ends that. The
// command must wait for its standard input. Only one call may run at a time, in a process with few open files.
func SelfTest(command *exec.Cmd) error {
	marks, err := procmark.Try()
	if err != nil {
		return err
	}
	defer marks.Close()

	server, hangUp, err := loopbackConnection()
	if err != nil {
		return err
	}
	defer hangUp()

	login := server.Cookie
	if err := errors.Join(marks.Put(login, "", nil), marks.Claim(procmark.Claim{Login: login, Socket: server})); err != nil {
		return err
	}
	if _, err := command.StdinPipe(); err != nil {
		return err
	}
	if err := startAsSSHD(command); err != nil {
		return fmt.Errorf("start a process: %w", err)
	}
	defer func() {
		_ = command.Process.Kill() // only after a failure does it still run
		_ = command.Wait()
	}()

	trap, err := marks.Trap()
	if err != nil {
		return err
	}
	if err := trap.Close(); err != nil {
		return err
	}
	return endTestLogin(marks, login)
}

func endTestLogin(marks *procmark.Marks, login uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), selfTestTimeout)
	defer cancel()

	r := New(marks, bpf.Now)
	defer r.Close()

	for { // exec.Cmd.Start can return before the kernel has reported the exec
		list, err := r.List(true)
		if err != nil {
			return err
		}
		if len(list) == 1 && list[0].RunningCount == 1 {
			break
		}

		if !wait.For(ctx, retryPause) {
			return errors.New("the kernel didn't tag a new process")
		}
	}

	if err := r.Begin(login, false); err != nil {
		return err
	}
	r.Wait(ctx, []uint64{login})
	if outcome, _ := r.Outcome(login); outcome.Done == 0 || outcome.Ended != 1 {
		return fmt.Errorf("a tagged process wasn't killed: %s", outcome.Error)
	}
	return nil
}

// loopbackConnection returns the server's end of a new connection within this process.
func loopbackConnection() (server session.Socket, hangUp func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return server, nil, err
	}
	defer l.Close()

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return server, nil, err
	}
	accepted, err := l.Accept()
	if err != nil {
		return server, nil, errors.Join(err, client.Close())
	}
	hangUp = func() { _ = errors.Join(client.Close(), accepted.Close()) }

	if server, err = peerOfConn(client, l.Addr().String()); err != nil {
		hangUp()
	}
	return server, hangUp, err
}

func peerOfConn(conn net.Conn, upstream string) (peer session.Socket, err error) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return peer, err
	}

	closed := raw.Control(func(fd uintptr) { peer, err = PeerOf(int(fd), upstream) })
	return peer, errors.Join(closed, err)
}

// startAsSSHD starts a command from a thread with sshd's name.
func startAsSSHD(command *exec.Cmd) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine

		name := [16]byte{'s', 's', 'h', 'd'}
		if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_NAME, uintptr(unsafe.Pointer(&name)), 0); errno != 0 {
			done <- errno
			return
		}
		done <- command.Start()
	}()
	return <-done
}

// ExamineUpstream returns an error unless OpenSSH's sshd, on this host, takes the connections to an upstream. It needs root.
func ExamineUpstream(ctx context.Context, upstream string) (detail string, err error) {
	ctx, cancel := context.WithTimeout(ctx, selfTestTimeout)
	defer cancel()

	conn, err := new(net.Dialer).DialContext(ctx, "tcp", upstream)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	greeting, _, err := bufio.NewReader(conn).ReadLine() // so the server has accepted the connection
	if err != nil {
		return "", fmt.Errorf("%s sent no greeting: %w", upstream, err)
	}
	if sshpenalty.IsRefusal(greeting) {
		return "", sshpenalty.ErrTurnedAway
	}

	peer, err := peerOfConn(conn, upstream)
	if err != nil {
		return "", err
	}

	programs, err := holdersOf(peer)
	switch {
	case err != nil:
		return "", err
	case slices.ContainsFunc(programs, procmark.IsSSHD):
		return "sshd on this host accepts the connections to " + upstream, nil
	case len(programs) == 0:
		return "", fmt.Errorf("found no root process accepting the connections to %s", upstream)
	}
	return "", fmt.Errorf("%q accepts the connections to %s, so no processes will be tagged", programs[0], upstream)
}

// holdersOf returns the names of root's processes that have a socket open.
func holdersOf(s session.Socket) (programs []string, err error) {
	v4, err := netlink.SocketDiagTCP(unix.AF_INET)
	if err != nil {
		return nil, fmt.Errorf("list sockets: %w", err)
	}
	v6, _ := netlink.SocketDiagTCP(unix.AF_INET6) // the host may lack it

	link := ""
	for _, found := range append(v4, v6...) {
		if uint64(found.ID.Cookie[1])<<32|uint64(found.ID.Cookie[0]) == s.Cookie {
			link = fmt.Sprintf("socket:[%d]", found.INode)
		}
	}

	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // fails only for a malformed pattern
	for _, path := range descriptors {
		if target, err := os.Readlink(path); err != nil || target != link {
			continue
		}

		process := filepath.Dir(filepath.Dir(path))
		status, _ := os.ReadFile(filepath.Join(process, "status")) // it may have exited
		name, _, _ := strings.Cut(strings.TrimPrefix(string(status), "Name:\t"), "\n")
		if strings.Contains(string(status), "\nUid:\t0\t") {
			programs = append(programs, name)
		}
	}
	return programs, nil
}
