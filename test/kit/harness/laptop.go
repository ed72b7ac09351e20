// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// commandTimeout is the time after which a command hangs. It leaves room for a --wait of Timeout.
const commandTimeout = 2 * Timeout

// Laptop is a user's computer. Its programs inherit only PATH, so they see nothing of the tester's home, desktop or proxy.
type Laptop struct {
	Program string              // path of curfew
	Home    string              // also has the configuration
	Host    *network.Host       // nil: that of the test
	Env     []string            // more variables; they win
	Account *syscall.Credential // nil: that of the test
}

// NewLaptop returns a laptop with an empty home, on the test's host.
func NewLaptop(t testing.TB) *Laptop {
	t.Helper()
	return &Laptop{Program: Program(t), Home: newHome(t)}
}

// NewLaptop returns a laptop with an empty home, on the agent's host and with its program.
func (a *Agent) NewLaptop(t testing.TB) *Laptop {
	t.Helper()
	return &Laptop{Program: a.Program, Home: newHome(t), Host: a.host}
}

func newHome(t testing.TB) string {
	t.Helper()

	home, err := os.MkdirTemp("", "curfew-home-") // t.TempDir is too long for the path of a socket
	kit.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(home) })
	return home
}

// WithoutRoot makes the laptop's programs run without privileges. Call it before the first command.
func (l *Laptop) WithoutRoot(t testing.TB) {
	t.Helper()

	const id = 54321
	kit.Check(t, os.Chown(l.Home, id, id))

	program := filepath.Join(l.Home, "bin", "curfew") // that user may not enter the directory of the original
	if out, err := exec.Command("install", "-D", l.Program, program).CombinedOutput(); err != nil {
		t.Fatalf("copy the program: %v: %s", err, out)
	}

	l.Program = program
	l.Account = &syscall.Credential{Uid: id, Gid: id}
}

// Environ returns the environment of the laptop's programs. They find its curfew in PATH.
func (l *Laptop) Environ() []string {
	return append([]string{
		"PATH=" + filepath.Dir(l.Program) + ":" + os.Getenv("PATH"),
		"HOME=" + l.Home,
		"XDG_CONFIG_HOME=" + l.Home,
		"DBUS_SESSION_BUS_ADDRESS=unix:path=/none", // or the tester's bus is found at its usual place
	}, l.Env...)
}

// Exec returns a command for any program of the laptop. The end of the test kills it, unless its Cancel is changed.
// On another Host, it needs Start, Background, Run or Watch.
func (l *Laptop) Exec(t testing.TB, program string, args ...string) *exec.Cmd {
	ctx := t.Context()
	if ctx.Err() != nil { // the command is part of a cleanup
		ctx = context.Background()
	}

	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = l.Environ()
	if l.Account != nil {
		cmd.Dir = l.Home
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: l.Account}
	}
	return cmd
}

// Command is Exec for curfew.
func (l *Laptop) Command(t testing.TB, args ...string) *exec.Cmd {
	return l.Exec(t, l.Program, args...)
}

// Start starts a command on the laptop's host.
func (l *Laptop) Start(t testing.TB, cmd *exec.Cmd) {
	t.Helper()

	kit.Check(t, onHost(l.Host, cmd.Start))
}

// Background starts a command on the laptop's host, and collects its output.
func (l *Laptop) Background(t testing.TB, cmd *exec.Cmd) *peers.Process {
	t.Helper()
	return startOnHost(t, l.Host, cmd)
}

// Run runs a command to its end. One that hangs fails the test.
func (l *Laptop) Run(t testing.TB, cmd *exec.Cmd) Result {
	t.Helper()
	return l.Watch(t, cmd, func(string) {})
}

// Watch is Run that calls onLine for each line of standard error, for example to open a link. The time of these calls
// does not count as a hang.
func (l *Laptop) Watch(t testing.TB, cmd *exec.Cmd, onLine func(line string)) Result {
	t.Helper()

	var stdout, stderr strings.Builder
	reader, writer := io.Pipe()
	cmd.Stdout = &stdout
	cmd.Stderr = writer
	cmd.WaitDelay = Timeout // a surviving child can keep the output open
	l.Start(t, cmd)

	go func() {
		_ = cmd.Wait() // the result has the exit code
		writer.Close()
	}()
	kill := func() { _ = cmd.Process.Kill() } // it may have exited
	defer reader.Close()
	defer kill() // onLine can end the test

	lines := bufio.NewReader(reader)
	for left := commandTimeout; ; {
		began := time.Now()
		limit := time.AfterFunc(left, kill)
		line, err := lines.ReadString('\n')
		stderr.WriteString(line)
		left -= time.Since(began)

		if !limit.Stop() {
			_, _ = io.Copy(&stderr, lines) // until the output is complete
			t.Fatalf("%v hangs:\n%s%s", cmd.Args, &stdout, &stderr)
		}
		if err != nil {
			return Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}
		}
		onLine(strings.TrimSpace(line))
	}
}

// Curfew runs a curfew command to its end.
func (l *Laptop) Curfew(t testing.TB, args ...string) Result {
	t.Helper()
	return l.Run(t, l.Command(t, args...))
}

// MustCurfew is Curfew for a command that must succeed.
func (l *Laptop) MustCurfew(t testing.TB, args ...string) Result {
	t.Helper()

	r := l.Curfew(t, args...)
	if r.Code != 0 {
		t.Fatalf("curfew %v: status %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	return r
}

// TryToken signs in with a machine's token.
func (l *Laptop) TryToken(t testing.TB, gateway, token string) Result {
	t.Helper()

	cmd := l.Command(t, "login", "--accept-new", "--token-env", "TOKEN", "-o", "json", gateway)
	cmd.Env = append(cmd.Env, "TOKEN="+token)
	return l.Run(t, cmd)
}

// SignInWithToken is TryToken for a sign-in that must work.
func (l *Laptop) SignInWithToken(t testing.TB, gateway, token string) (s api.Session) {
	t.Helper()

	r := l.TryToken(t, gateway, token)
	if err := json.Unmarshal([]byte(r.Stdout), &s); err != nil || r.Code != 0 {
		t.Fatalf("sign in at %s: %v: %+v", gateway, err, r)
	}
	return s
}

// Credentials returns the files for the only agent that the laptop knows. CA exists from the first contact on.
func (l *Laptop) Credentials(t testing.TB) Credentials {
	t.Helper()

	found, err := filepath.Glob(filepath.Join(l.Home, "curfew", "*", "ca.pem"))
	if err != nil || len(found) != 1 {
		t.Fatalf("the laptop does not know exactly one agent: %v, %v", found, err)
	}

	dir := filepath.Dir(found[0])
	return Credentials{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: found[0]}
}

// onHost calls fn on a host, or on that of the test if it is nil.
func onHost(host *network.Host, fn func() error) error {
	if host == nil {
		return fn()
	}
	return host.Do(fn)
}

func startOnHost(t testing.TB, host *network.Host, cmd *exec.Cmd) (p *peers.Process) {
	t.Helper()

	err := onHost(host, func() error {
		p = peers.Start(t, cmd)
		return nil
	})
	kit.Check(t, err)
	return p
}
