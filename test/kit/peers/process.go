// SPDX-License-Identifier: Apache-2.0

// Package peers starts real servers for tests on free ports of loopback: PostgreSQL, Redis, OpenSSH and a websocket. Each ends with its
// test. If a server is not installed, the test ends with kit.Unavailable; test/kit/scripts/setup.sh installs them.
package peers

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// timeout limits the start of a server.
const timeout = 60 * time.Second

// Find returns the path of a program. It tries the patterns in order and also finds programs outside PATH.
// If there is none, it ends the test with kit.Unavailable.
func Find(t testing.TB, patterns ...string) string {
	t.Helper()
	kit.SkipIfShort(t, "needs a program that make setup installs")
	kit.Uncached(t)
	for _, p := range patterns {
		if isInstalledLater(p) {
			t.Fatalf("this tier does not install %s: see \"Choosing a tier\" in test/README.md", p)
		}
		if path, err := exec.LookPath(p); err == nil && !strings.HasPrefix(path, "/snap/") { // a snap has its own /tmp
			return path
		}
		if found, _ := filepath.Glob(p); len(found) > 0 { // fails only for a bad pattern
			return found[len(found)-1]
		}
	}
	kit.Unavailable(t, strings.Join(patterns, " or ")+" is missing: make setup installs it if this system has a package")
	return ""
}

// isInstalledLater reports whether only a later tier than the running one installs a program. A developer's machine has
// all programs, so it would not notice otherwise that the tier fails on a fresh one.
func isInstalledLater(program string) bool {
	return slices.Contains(strings.Fields(os.Getenv("CURFEW_TEST_LATER")), program)
}

// Need ends the test like Find, unless all these programs or files are installed.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		Find(t, program)
	}
}

// FreePort returns a TCP port without a listener. It is above net.ipv4.ip_local_port_range and the ports of
// "curfew up", so that neither the kernel nor that command takes it meanwhile.
func FreePort(t testing.TB) int {
	t.Helper()
	syscall.ForkLock.RLock() // a new process would keep the probe's listener open for a moment
	defer syscall.ForkLock.RUnlock()
	for range ports {
		port := firstPort + int(lastPort.Add(1)%ports)
		if l, err := net.Listen("tcp", fmt.Sprint(":", port)); err == nil {
			_ = l.Close() // no client has connected
			return port
		}
	}
	t.Fatal("no free TCP port")
	return 0
}

const firstPort, ports = 61_000, 4_500

// lastPort starts at a random port, so that concurrent tests use different ones.
var lastPort = func() *atomic.Uint32 {
	n := new(atomic.Uint32)
	n.Store(rand.Uint32N(ports))
	return n
}()

// Process is a program that runs until the test ends.
type Process struct {
	*exec.Cmd
	done chan struct{} // closed when the process has exited

	mu  sync.Mutex
	out bytes.Buffer
}

// Start starts cmd and collects its output. The end of the test kills it. If the test fails, its log contains the output.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{Cmd: cmd, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = p, p
	cmd.WaitDelay = time.Second // a surviving child may keep the output open
	if err := cmd.Start(); err != nil {
		t.Fatalf("start %s: %v", cmd.Path, err)
	}
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(p.done)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		<-p.done
		if t.Failed() {
			t.Logf("%s said:\n%s", filepath.Base(cmd.Path), p.Output())
		}
	})
	return p
}

// Write implements io.Writer for the output of the process.
func (p *Process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.Write(b)
}

// Output returns the output so far.
func (p *Process) Output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.String()
}

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.done }

// WaitDial waits until addr, a TCP address or the path of a Unix socket, accepts connections. The test fails if the
// process exits first.
func (p *Process) WaitDial(t testing.TB, addr string) {
	t.Helper()
	network := "tcp"
	if strings.HasPrefix(addr, "/") {
		network = "unix"
	}
	deadline := time.Now().Add(timeout)
	for time.Now().Before(deadline) {
		conn, err := net.DialTimeout(network, addr, time.Second)
		if err == nil {
			conn.Close()
			return
		}
		select {
		case <-p.done:
			t.Fatalf("%s exited: %s", p.Path, p.Output())
		case <-time.After(20 * time.Millisecond):
		}
	}
	t.Fatalf("%s does not listen on %s after %v", p.Path, addr, timeout)
}

// hangUp sends SIGHUP, and waits until the process has printed a text once more.
func (p *Process) hangUp(t testing.TB, text string) {
	t.Helper()
	before := strings.Count(p.Output(), text)
	kit.Check(t, p.Process.Signal(syscall.SIGHUP))
	kit.Eventually(t, text, func() bool { return strings.Count(p.Output(), text) > before })
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
