// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package notrace keeps tests from loading BPF programs that trace the whole host, which no namespace confines. It
// intercepts the system call, so it also holds for old releases and any other program that a test starts. It guards
// against mistakes, not against a program that tries to get around it.
package notrace

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// ErrRefused means that a process tried to load a tracing program.
var ErrRefused = errors.New("a test tried to load a BPF program that traces the whole host: " +
	"give its SSH services processes: never, or move it to a guest in test/hosts")

// A Guard answers the attempts to load a BPF program.
type Guard struct {
	log     io.Writer
	refused atomic.Bool
}

// Install guards the calling thread, which must be locked, and all processes that descend from it. It logs each
// refusal. Once the calling process has exited, those that remain can't load any program.
func Install(log io.Writer) (*Guard, error) {
	g := &Guard{log: log}

	// The kernel allows only one listener for a process, and the guard further out already reports refusals.
	if isFiltered() {
		return g, nil
	}

	listener, err := installFilter()
	if err != nil {
		return nil, fmt.Errorf("install seccomp filter: %w", err)
	}
	go g.serve(listener)
	return g, nil
}

// Err returns ErrRefused if the guard has refused a program.
func (g *Guard) Err() error {
	if g.refused.Load() {
		return ErrRefused
	}
	return nil
}

func (g *Guard) serve(l listener) {
	defer l.close() // all further loads fail

	for {
		call, err := l.receive()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				fmt.Fprintln(g.log, "no more BPF programs can be loaded:", err)
			}
			return
		}

		objection := inspect(call)
		switch {
		case objection == nil:
			l.allow(call)
		case l.isWaiting(call): // otherwise its memory may have been gone or reused
			g.refused.Store(true)
			fmt.Fprintf(g.log, "refused a BPF program of %s: %v (see the setting processes)\n", nameOf(call.pid), objection)
			l.deny(call, unix.EPERM)
		}
	}
}

func nameOf(pid uint32) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // only informative
	return fmt.Sprintf("%s[%d]", strings.TrimSpace(string(name)), pid)
}
