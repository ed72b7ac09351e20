// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package zzsummary ends "go test ./..." with what that command has left out for lack of privileges. go test prints
// "ok" for a package whose tests were all skipped, and hides its output. The name makes this package the last.
package zzsummary

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// TestMain does not call m.Run, so go test caches no result.
func TestMain(*testing.M) {
	if kit.Short() || testing.Verbose() { // the user has asked for skips, or sees them
		return
	}

	if text := summary(); text != "" {
		goTest := fmt.Sprint("/proc/", os.Getppid())
		waitForOtherPackages(goTest)
		printBeside(goTest, text)
	}
}

func summary() (text string) {
	for _, group := range []struct {
		tests string
		needs kit.Privilege
	}{
		{"bpf, agent/enforcer, and the suites under test/ that need the kernel's enforcement", kit.Kernel},
		{"tests of full disks", kit.Mounts},
		{"tests of network faults and with sshd", kit.Namespaces},
		{"tests of destroyed or filtered sockets in proxy", kit.SocketDestroy},
		{"tests of ownership and with PostgreSQL", kit.OtherUsers},
	} {
		if err := group.needs(); err != nil {
			text += fmt.Sprintf("  %s\n      %v\n", group.tests, err)
		}
	}
	if text == "" {
		return ""
	}

	return "Left out, although their packages say \"ok\":\n" + text +
		"So is each test whose server or client is not installed. \"make test\" lists the skipped tests.\n" +
		"To run them, run \"make test test-long\" as root on Debian, in a virtual machine or on a host.\n"
}

// waitForOtherPackages waits until this is the only child of a process, for a few minutes at most.
func waitForOtherPackages(process string) {
	for began := time.Now(); time.Since(began) < 5*time.Minute; time.Sleep(100 * time.Millisecond) {
		children := 0
		lists, _ := filepath.Glob(process + "/task/*/children") // the pattern is valid
		for _, list := range lists {
			pids, _ := os.ReadFile(list) // the thread may have ended
			children += len(strings.Fields(string(pids)))
		}

		if children <= 1 {
			time.Sleep(100 * time.Millisecond) // go test prints their results now
			return
		}
	}
}

// printBeside writes to the standard error of a process. If that belongs to another user, it tries the terminal.
func printBeside(process, text string) {
	// In a file, go test does not notice this text, and writes its own last line over the beginning.
	room := strings.Repeat(" ", 79) + "\n"

	for _, path := range []string{process + "/fd/2", "/dev/tty"} {
		if out, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0); err == nil {
			fmt.Fprint(out, room, text)
			out.Close()
			return
		}
	}
}
