// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// X11 is an X server without a screen. It demands a cookie, which programs of all users can read.
type X11 struct {
	Server *Process // nil before Start

	t         testing.TB
	display   string
	authority string
}

// StartX11 starts Xvfb. The server takes its start for input.
func StartX11(t testing.TB) *X11 {
	t.Helper()
	x := NewX11(t)
	x.Start()
	return x
}

// NewX11 prepares a display whose server does not run yet. Env is valid already.
func NewX11(t testing.TB) *X11 {
	t.Helper()
	Need(t, "Xvfb", "xdotool")
	x := &X11{t: t, authority: filepath.Join(publicDir(t), "Xauthority")}

	// A server that chooses the number itself can take the socket file of one in another network namespace.
	for x.display == "" {
		number := 1000 + mathrand.IntN(50_000)
		if _, err := os.Stat(fmt.Sprint("/tmp/.X11-unix/X", number)); err != nil {
			x.display = fmt.Sprint(":", number)
		}
	}

	cookie := make([]byte, 16)
	rand.Read(cookie)
	xauth := exec.Command(Find(t, "xauth"), "-f", x.authority, "add", x.display, ".", fmt.Sprintf("%x", cookie))
	if out, err := xauth.CombinedOutput(); err != nil {
		t.Fatalf("xauth: %v: %s", err, out)
	}
	kit.Check(t, os.Chmod(x.authority, 0o644))
	return x
}

// Start starts Xvfb with further options, and waits until it serves.
func (x *X11) Start(options ...string) {
	x.t.Helper()
	options = append([]string{"-screen", "0", "320x240x24", "-extension", "GLX"}, options...)
	x.start(exec.Command(Find(x.t, "Xvfb"), options...))
}

// StartXwayland is like Start, but the server is Xwayland, as a client of a desktop.
func (x *X11) StartXwayland(desktop *GNOME) {
	x.t.Helper()
	cmd := exec.Command(Find(x.t, "Xwayland"), "-rootless", "-shm", "-extension", "GLX")
	cmd.Env = append(os.Environ(), desktop.Env()...)
	x.start(cmd)
}

func (x *X11) start(cmd *exec.Cmd) {
	x.t.Helper()

	// Without -noreset, the server would start anew after each client, which looks like input.
	cmd.Args = append(cmd.Args, x.display, "-auth", x.authority, "-displayfd", "1", "-noreset", "-nolisten", "tcp")
	server := Start(x.t, cmd)
	x.t.Cleanup(server.terminate)
	x.Server = server

	kit.Eventually(x.t, "the X server prints its number", func() bool {
		return strings.Contains("\n"+server.Output(), "\n"+x.display[1:]+"\n")
	})
}

// Stop ends the server. Start can follow.
func (x *X11) Stop() { x.Server.terminate() }

// Env returns the variables for the programs on this desktop.
func (x *X11) Env() []string { return []string{"DISPLAY=" + x.display, "XAUTHORITY=" + x.authority} }

// Nudge moves the pointer. Any goroutine may call it while the test runs.
func (x *X11) Nudge() {
	x.t.Helper()
	cmd := exec.Command("xdotool", "mousemove_relative", "1", "1")
	cmd.Env = x.Env()
	if out, err := cmd.CombinedOutput(); err != nil {
		x.t.Errorf("xdotool: %v: %s", err, out)
	}
}

// terminate asks the process to exit, so that it removes its sockets and locks. It kills one that does not.
func (p *Process) terminate() {
	_ = p.Process.Signal(syscall.SIGTERM) // it may have exited
	select {
	case <-p.done:
	case <-time.After(timeout):
		_ = p.Process.Kill()
		<-p.done
	}
}

// publicDir returns a temporary directory that all users can read. Its path is short enough for sockets.
func publicDir(t testing.TB) string {
	t.Helper()
	dir := kit.Must(os.MkdirTemp("", "desktop"))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })

	kit.Check(t, os.Chmod(dir, 0o755))
	return dir
}
