// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/demo/network"
)

// readyTimeout limits the start and the end of an agent.
const readyTimeout = 15 * time.Second

// agent is a real agent with a directory of its own.
type agent struct {
	program string
	dir     string
	mode    mode
	founds  bool          // it has yet to found a cluster
	cmd     *exec.Cmd     // nil before the start
	exited  chan struct{} // closed when the agent has exited
	control *control.Client
}

func newAgent(program, dir string, m mode) *agent {
	a := &agent{program: program, dir: dir, mode: m, exited: make(chan struct{})}
	a.control = control.NewClient(a.path("run/control.sock"))
	return a
}

// newDir creates a directory that the agent's unprivileged user can enter.
func newDir() (string, error) {
	dir, err := os.MkdirTemp("", "curfew-demo-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

func (a *agent) path(name string) string { return filepath.Join(a.dir, name) }

// configure writes the configuration of an agent with a name and a gateway address. more is additional YAML.
func (a *agent) configure(name, gateway, more string) error {
	yaml := fmt.Sprintf("name: %s\nlisten: [%q]\nurl: https://%s\nstate: %s\nrun: %s\nuser: %q\nenforcement: %s\n%s",
		name, gateway, gateway, a.path("state"), a.path("run"), a.mode.user, a.mode.enforcement(), more)
	return os.WriteFile(a.path("curfew.yaml"), []byte(yaml), 0o600)
}

// start starts the agent on a host and waits until it is ready without problems. host can be nil for this host.
func (a *agent) start(ctx context.Context, host *network.Host, args ...string) error {
	logFile, err := os.Create(a.path("agent.log"))
	if err != nil {
		return err
	}
	defer logFile.Close() // the agent has its own descriptor
	a.cmd = exec.Command(a.program, append([]string{"agent", "--config", a.path("curfew.yaml"), "--log-format", "text"}, args...)...)
	a.cmd.Stdout, a.cmd.Stderr = logFile, logFile
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // only the demo gets Ctrl-C, and then stops the agent
	run := a.cmd.Start
	if host != nil {
		run = func() error { return host.Do(a.cmd.Start) }
	}
	if err := run(); err != nil {
		a.cmd = nil
		return fmt.Errorf("start the agent: %w", err)
	}
	go func() {
		_ = a.cmd.Wait() // the log has the reason
		close(a.exited)
	}()
	return a.waitReady(ctx)
}

func (a *agent) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		status, err := a.control.Status(ctx)
		if !a.mode.inKernel() { // the demo has said so itself
			status.Problems = slices.DeleteFunc(status.Problems, func(p api.Problem) bool { return p.About == "enforcement" })
		}
		if err == nil && status.Ready && len(status.Problems) == 0 {
			return nil
		}
		if err == nil && a.founds {
			_, err = a.control.ChangeCluster(ctx, api.ClusterChange{Init: true})
			a.founds = err != nil
		}
		select {
		case <-a.exited:
			return a.failed("the agent failed to start")
		case <-ctx.Done():
			return a.failed(fmt.Sprintf("the agent is not ready: %v %v", err, status.Problems))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// failed returns an error with the end of the agent's log.
func (a *agent) failed(what string) error {
	body, _ := os.ReadFile(a.path("agent.log")) // empty without a log
	lines := strings.Split(strings.TrimSpace(string(body)), "\n")
	return &api.Error{Message: what + ":\n" + strings.Join(lines[max(0, len(lines)-8):], "\n"), Hint: "see: curfew doctor"}
}

// stop stops the agent if it was started.
func (a *agent) stop() error {
	if a.cmd == nil {
		return nil
	}
	for range 2 { // the second signal ends live connections
		_ = a.cmd.Process.Signal(syscall.SIGTERM) // it may have exited
		select {
		case <-a.exited:
			return nil
		case <-time.After(500 * time.Millisecond):
		}
	}
	select {
	case <-a.exited:
		return nil
	case <-time.After(readyTimeout):
		_ = a.cmd.Process.Kill() // the error reports it
		<-a.exited
		return errors.New("the agent didn't stop, so it was killed")
	}
}

// proxyPID returns the ID of the agent's unprivileged process.
func (a *agent) proxyPID() (int, error) {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", a.cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	for _, task := range tasks { // a child belongs to the thread that started it
		body, _ := os.ReadFile(task) // the thread may have ended
		if fields := strings.Fields(string(body)); len(fields) > 0 {
			return strconv.Atoi(fields[0])
		}
	}
	return 0, errors.New("the agent has no proxy process")
}
