// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// ending is how an operator ends the connection of a target. Without a command, the relaying process is killed.
type ending struct {
	// server is the process that relays, or whose youngest descendant does.
	server      *process
	running     func() error
	whenStopped func() error
}

// stopTime lets all threads of a process stop.
const stopTime = 10 * time.Millisecond

// prepare stops the relaying process if asked to, and returns the operator's command. The caller must call resume
// when the connection is over.
func (e ending) prepare(ctx context.Context, stop bool) (end func() error, resume func(), err error) {
	pids := family(e.server.cmd.Process.Pid)
	relay := pids[len(pids)-1]

	command := e.running
	if stop {
		command = e.whenStopped
		if err := syscall.Kill(relay, syscall.SIGSTOP); err != nil {
			return nil, nil, err
		}
		_ = pause(ctx, stopTime) // the process must go on after an interrupt, too
	}

	if command == nil {
		return func() error { return syscall.Kill(relay, syscall.SIGKILL) }, func() {}, nil
	}
	return command, func() { _ = syscall.Kill(relay, syscall.SIGCONT) }, nil
}

func endingOfCurfew(s setup, agent *process) ending {
	run := filepath.Join(s.dir, "run")
	body := fmt.Sprintf(`{"subject": %q}`, user)
	request := fmt.Sprintf("POST /v1/kill HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", len(body), body)

	return ending{
		server:  agent,
		running: func() error { return askSocket(filepath.Join(run, "control.sock"), request, "HTTP/1.0 200") },
		whenStopped: func() error {
			_, err := output(exec.Command(s.program, "kill", "--local", "--run", run, "--subject", user))
			return err
		},
	}
}

// endingOfHAProxy uses the command that needs no list of sessions first.
func endingOfHAProxy(socket string, server *process) ending {
	return ending{
		server:  server,
		running: func() error { return askSocket(socket, "shutdown sessions server out/upstream\n", "\n") },
	}
}

// askSocket sends a request on a new connection to a Unix socket, and checks how the answer begins.
func askSocket(path, request, want string) error {
	conn, err := net.Dial("unix", path)
	if err != nil {
		return err
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // fails on a closed socket only
	if _, err := io.WriteString(conn, request); err != nil {
		return err
	}

	answer, err := io.ReadAll(conn)
	if err == nil && !strings.HasPrefix(string(answer), want) {
		return fmt.Errorf("%s answers: %s", filepath.Base(path), answer)
	}
	return err
}
