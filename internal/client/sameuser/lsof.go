// SPDX-License-Identifier: Apache-2.0

//go:build unix

package sameuser

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// lsofTimeout limits one run of lsof.
const lsofTimeout = 10 * time.Second

// sockets has the open connections of this user's programs.
type sockets map[flow]bool

func listSockets() (sockets, error) {
	output, err := runLsof()
	if err != nil {
		return nil, err
	}
	return parseLsof(output), nil
}

// WildcardPorts returns the ports at which a program of this user listens on all addresses. macOS lets nobody bind a
// port beside such a listener of another user.
func WildcardPorts() (map[int]bool, error) {
	output, err := runLsof()

	ports := map[int]bool{}
	for name, state := range lsofFiles(output) {
		number, isWildcard := strings.CutPrefix(name, "*:")
		if port, bad := strconv.Atoi(number); isWildcard && bad == nil && state == "LISTEN" {
			ports[port] = true
		}
	}
	return ports, err
}

// runLsof returns the TCP sockets of this user's programs, for lsofFiles.
func runLsof() (string, error) {
	program := "lsof"
	if runtime.GOOS == "darwin" {
		program = "/usr/sbin/lsof" // PATH can have directories that other users write, such as that of Homebrew
	}

	ctx, cancel := context.WithTimeout(context.Background(), lsofTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program,
		"-n", "-P", // look up no names
		"-b", "-w", // avoid calls that block on a file server, and do not warn of that
		"-a", "-u", strconv.Itoa(os.Geteuid()), "-iTCP",
		"-Ts", "-FfnT") // print only the descriptor, the addresses and the state
	cmd.Env = []string{"LC_ALL=C"}
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	exit, hasRun := errors.AsType[*exec.ExitError](err)
	foundNothing := hasRun && exit.ExitCode() == 1 && len(exit.Stderr) == 0
	switch {
	case err == nil, foundNothing:
		return string(out), nil
	case ctx.Err() != nil:
		return "", fmt.Errorf("no response from %s within %v", program, lsofTimeout)
	case hasRun:
		return "", fmt.Errorf("%s: %w: %.200q", program, err, exit.Stderr)
	}
	return "", fmt.Errorf("list the sockets: %w", err)
}

// openStates are the states of a socket whose peer has not closed, as macOS and Linux spell them. A program can keep a
// socket in another state long after somebody else has got its addresses.
var openStates = []string{"ESTABLISHED", "FIN_WAIT_1", "FIN_WAIT_2", "FIN_WAIT1", "FIN_WAIT2"}

// lsofFiles yields the name and the state of each socket in the output of lsof -F, where the first letter of a line
// names a field.
func lsofFiles(output string) iter.Seq2[string, string] {
	return func(yield func(name, state string) bool) {
		var name string // of the present file
		for line := range strings.SplitSeq(output, "\n") {
			state, isState := strings.CutPrefix(line, "TST=")
			switch {
			case strings.HasPrefix(line, "f"):
				name = ""
			case strings.HasPrefix(line, "n"):
				name = line[1:]
			case isState && !yield(name, state):
				return
			}
		}
	}
}

// parseLsof returns the open connections in the output of runLsof. It skips what it cannot read.
func parseLsof(output string) sockets {
	found := sockets{}
	for name, state := range lsofFiles(output) {
		from, to, _ := strings.Cut(name, "->")
		local, badLocal := netip.ParseAddrPort(from)
		remote, badRemote := netip.ParseAddrPort(to)
		if badLocal == nil && badRemote == nil && slices.Contains(openStates, state) {
			found[newFlow(local, remote)] = true
		}
	}
	return found
}

// judge returns nil if the list has the other end of a connection. Behind a redirect, that end has another destination.
// Its source still identifies it, because macOS lets no other user bind a source that is in use.
func (s sockets) judge(conn *net.TCPConn, redirected []netip.AddrPort) error {
	peer := peerFlow(conn)
	isListed := func(to netip.AddrPort) bool { return s[newFlow(peer.local, to)] }

	connected, ended := stateOf(conn)
	switch {
	case !connected: // a reset frees the addresses, so the list can show a later connection
		return ErrGone
	case isListed(peer.remote), slices.ContainsFunc(redirected, isListed):
		return nil
	case ended:
		return ErrGone
	}
	return ErrStranger
}

// stateOf reports whether a connection still exists, and whether the peer has ended its stream without any data.
func stateOf(conn *net.TCPConn) (connected, ended bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false, false
	}

	_ = raw.Control(func(fd uintptr) { // fails on a closed socket only
		if _, err := unix.Getpeername(int(fd)); err != nil {
			return
		}
		connected = true

		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK) // Go's sockets do not block
		ended = n == 0 && err == nil
	})
	return connected, ended
}
