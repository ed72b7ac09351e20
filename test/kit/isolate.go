// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/demo/network"
)

// isolatedVar is set in a program that Isolate started: the path of the network namespace outside. That of the parent process would not do,
// because its first thread can be the one that has entered the new namespace.
const isolatedVar = "CURFEW_TEST_ISOLATED"

// Isolate runs this program again in a new network namespace and exits with its status. In the new namespace it returns at once. Call it
// first in TestMain, so that the tests of several packages can run at the same time.
//
// Where the kernel allows no namespace, it returns, and the tests share the network of the host.
func Isolate() {
	if os.Getenv(isolatedVar) != "" || Namespaces() != nil {
		return
	}
	err := runIsolated()
	var exit *exec.ExitError
	switch {
	case err == nil:
		os.Exit(0)
	case errors.As(err, &exit) && exit.Exited():
		os.Exit(exit.ExitCode())
	case exit != nil: // ended by a signal
		fmt.Fprintln(os.Stderr, exit)
		os.Exit(1)
	}
	fmt.Fprintln(os.Stderr, "run in a network namespace:", err)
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
		return runInOwnSession(cmd)
	})
}

// runInOwnSession runs cmd as the leader of a new session. Where autogroups are in effect (see sched(7)), each session
// gets an even share of the processors. Then the browsers of one package do not starve the programs of another.
func runInOwnSession(cmd *exec.Cmd) error {
	signals := make(chan os.Signal, 1) // the new session has no terminal to send it these
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) { // as under nohup
			signal.Notify(signals, s)
		}
	}
	defer signal.Stop(signals)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = syscall.Kill(-cmd.Process.Pid, s.(syscall.Signal)) // fails only if all have exited
		case err := <-exited:
			return err
		}
	}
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

	if outside.Do(func() error { return nil }) != nil { // root of a user namespace cannot go back
		return fn()
	}
	return outside.Do(fn)
}
