// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// process is a program that runs in the background.
type process struct {
	cmd  *exec.Cmd
	log  string         // the file with its output
	quit syscall.Signal // ends it in order
	done chan struct{}  // closed when it has exited
}

// launch starts a program with its output in a file of dir. The program gets the signal quit when ctx is done, and when
// the benchmark dies.
func launch(ctx context.Context, dir string, cmd *exec.Cmd, quit syscall.Signal) (*process, error) {
	log, err := os.CreateTemp(dir, filepath.Base(cmd.Path)+"-*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close() // the program has its own descriptor
	cmd.Stdout, cmd.Stderr = log, log
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	// Like a service, each program has a session of its own and so a scheduling group of its own.
	cmd.SysProcAttr.Pdeathsig, cmd.SysProcAttr.Setsid = quit, true
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, log: log.Name(), quit: quit, done: make(chan struct{})}
	forget := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(quit) }) // it may have exited
	go func() {
		_ = cmd.Wait() // the log has the reason
		forget()
		close(p.done)
	}()
	return p, nil
}

// stop ends the process and waits for it.
func (p *process) stop() {
	_ = p.cmd.Process.Signal(p.quit) // it may have exited
	select {
	case <-p.done:
	case <-time.After(30 * time.Second):
		fmt.Fprintf(os.Stderr, "bench: %s does not stop, and is killed\n", p.cmd.Path)
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // with its process group
		<-p.done
	}
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// familyCPU returns the CPU time of the process and its descendants, also of those that have exited, in steps of 10 ms.
func (p *process) familyCPU() (sum time.Duration) {
	for _, pid := range family(p.cmd.Process.Pid) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue // it has exited, and its parent has its time
		}

		afterName := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		for _, field := range afterName[11:15] { // utime, stime, cutime and cstime
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

// logTail returns the last lines of the output, to be appended to an error.
func (p *process) logTail() string {
	text, _ := os.ReadFile(p.log) // the caller has an error already
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return fmt.Sprintf("\n%s said:\n%s", filepath.Base(p.cmd.Path), strings.Join(lines[max(0, len(lines)-5):], "\n"))
}

// waitFor waits until ready returns nil. It fails if the process exits first.
func (p *process) waitFor(ctx context.Context, ready func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("%s has ended: %w", filepath.Base(p.cmd.Path), err)
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", filepath.Base(p.cmd.Path), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// waitDial waits until addr accepts connections.
func (p *process) waitDial(ctx context.Context, addr string) error {
	return p.waitFor(ctx, func() error {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// output runs a command to its end. An error includes what the command printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", filepath.Base(cmd.Path), err, out, &stderr)
	}
	return string(out), nil
}

// pause waits for a time, or until ctx is done.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// freeAddrs returns different free loopback addresses.
func freeAddrs(n int) (addrs []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // at the end, so that the ports differ
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}

func freeAddr() (string, error) {
	addrs, err := freeAddrs(1)
	if err != nil {
		return "", err
	}
	return addrs[0], nil
}

func portOf(addr string) string { return addr[strings.LastIndex(addr, ":")+1:] }
