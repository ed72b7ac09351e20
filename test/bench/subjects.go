// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/config"
)

// subject is a proxy to measure.
type subject struct {
	name  string
	start func(context.Context, setup) (*target, error)
	ours  bool // not a peer
	// take measures a target. Nil: takeAll.
	take func(load, *target, *client) (map[string]float64, error)
}

// subjects are all subjects. The first is the agent as shipped, the second the agent without the gate.
var subjects = []subject{
	{name: "curfew", start: startWith(config.EnforceKernel, ""), ours: true},
	{name: "no gate", start: startWith(config.EnforceUserspace, ""), ours: true},
	{name: "haproxy", start: startHAProxy},
	{name: "nginx", start: startNginx},
}

// setup has the common parameters of all subjects.
type setup struct {
	dir      string // directory for configuration files
	upstream string
	pki      *pki
}

// target is a running subject.
type target struct {
	addr string // address of its TLS listener
	cmd  *exec.Cmd
	done chan error
}

// launch starts the process of a subject.
func launch(addr string, cmd *exec.Cmd) (*target, error) {
	cmd.Stderr = os.Stderr
	// Like a service, each subject has a session of its own and so a scheduling group of its own.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t := &target{addr: addr, cmd: cmd, done: make(chan error, 1)}
	go func() { t.done <- cmd.Wait() }()
	return t, nil
}

func (t *target) stop() {
	_ = t.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-t.done:
	case <-time.After(15 * time.Second):
		_ = t.cmd.Process.Kill()
		<-t.done
	}
}

// ready waits until the target relays a request.
func (t *target) ready(ctx context.Context, once func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		err := once()
		if err == nil {
			return nil
		}
		select {
		case exit := <-t.done:
			t.done <- exit
			return fmt.Errorf("ended: %w", errors.Join(exit, err))
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// pids returns the target's process and its children.
func (t *target) pids() []int {
	pid := t.cmd.Process.Pid
	pids := []int{pid}
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, file := range tasks {
		children, _ := os.ReadFile(file) // a task that has ended has none
		for _, field := range strings.Fields(string(children)) {
			if child, err := strconv.Atoi(field); err == nil {
				pids = append(pids, child)
			}
		}
	}
	return pids
}

// cpu returns the CPU time of all processes of the target, in nanoseconds.
func (t *target) cpu() (time.Duration, error) {
	const cpuclockSched = 2 // clock of a whole process; see clock_getcpuclockid(3)
	var sum time.Duration
	for _, pid := range t.pids() {
		var ts unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|cpuclockSched), &ts); err != nil {
			return 0, fmt.Errorf("processor time of %d: %w", pid, err)
		}
		sum += time.Duration(ts.Nano())
	}
	return sum, nil
}

// resident returns the anonymous memory of all processes of the target in KiB.
func (t *target) resident() (int, error) {
	sum := 0
	for _, pid := range t.pids() {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(status), "RssAnon:")
		n, err := strconv.Atoi(strings.Fields(rest + " ?")[0])
		if err != nil {
			return 0, fmt.Errorf("RssAnon of %d: %w", pid, err)
		}
		sum += n
	}
	return sum, nil
}

// freeAddr returns a free loopback address.
func freeAddr() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}

func startHAProxy(ctx context.Context, s setup) (*target, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(s.dir, "haproxy.cfg")
	config := fmt.Sprintf(`
global
	nbthread 2
	maxconn 8000
defaults
	mode tcp
	timeout connect 5s
	timeout client 1h
	timeout server 1h
frontend in
	bind %s ssl crt %s ca-file %s verify required ssl-min-ver TLSv1.3 no-tls-tickets ciphersuites TLS_AES_128_GCM_SHA256
	default_backend out
backend out
	server upstream %s
`, addr, s.pki.serverBoth, s.pki.caFile, s.upstream)
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return nil, err
	}
	return launch(addr, exec.CommandContext(ctx, "haproxy", "-db", "-f", file))
}

func startNginx(ctx context.Context, s setup) (*target, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(s.dir, "nginx.conf")
	module := "/usr/lib/nginx/modules/ngx_stream_module.so"
	config := fmt.Sprintf(`
load_module %s;
daemon off;
worker_processes 2;
error_log stderr error;
pid %s/nginx.pid;
events { worker_connections 16000; }
stream {
	server {
		listen %s ssl backlog=4096;
		ssl_certificate %s;
		ssl_certificate_key %s;
		ssl_client_certificate %s;
		ssl_verify_client on;
		ssl_protocols TLSv1.3;
		ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
		ssl_session_tickets off;
		proxy_timeout 1h;
		proxy_pass %s;
	}
}
`, module, s.dir, addr, s.pki.serverCert, s.pki.serverKey, s.pki.caFile, s.upstream)
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return nil, err
	}
	return launch(addr, exec.CommandContext(ctx, "nginx", "-p", s.dir, "-c", file))
}
