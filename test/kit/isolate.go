// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/network"
)

// isolatedVar is set in a program that Isolate started: the path of the network namespace outside. That of the parent process would not do,
// because its first thread can be the one that has entered the new namespace.
const isolatedVar = "CURFEW_TEST_ISOLATED"

// Isolate runs this program again in a new network namespace and exits with its status. In the new namespace it returns at once. Call it
// first in TestMain, so that the tests of several packages can run at the same time.
//
// It needs root. So with -short it skips the whole package.
func Isolate() {
	if Short() {
		fmt.Println("skipped: this package needs root")
		os.Exit(0)
	}
	if os.Getenv(isolatedVar) != "" {
		return
	}
	err := runIsolated()
	var exit *exec.ExitError
	switch {
	case err == nil:
		os.Exit(0)
	case errors.As(err, &exit) && exit.Exited():
		os.Exit(exit.ExitCode())
	}
	fmt.Fprintln(os.Stderr, "run in a network namespace:", err)
	fmt.Fprintln(os.Stderr, "these tests need root; make quick runs those that do not")
	os.Exit(1)
}

func runIsolated() error {
	outside, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer outside.Close()
	host, err := network.NewHost()
	if err != nil {
		return err
	}
	defer host.Close()
	return host.Do(func() error {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Args[0] = os.Args[0]
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/fd/%d", isolatedVar, os.Getpid(), outside.Fd()))
		cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		return cmd.Run()
	})
}

// Outside calls fn on the host that called Isolate, which may have internet access. The rules of network.Host.Do apply.
func Outside(fn func() error) error {
	path := os.Getenv(isolatedVar)
	if path == "" {
		return fn()
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	outside := &network.Host{File: file}
	defer outside.Close()
	return outside.Do(fn)
}
