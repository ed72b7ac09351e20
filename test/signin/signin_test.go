// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/network"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// user has the curfew program, a home directory and a browser.
type user struct {
	agent   *harness.Agent
	home    string
	name    string
	account *syscall.Credential             // runs the program; nil: root
	browser *oidc.Browser                   // browser of the last sign-in
	host    *network.Host                   // host of the program and the browser; nil: this one
	visit   func(t testing.TB, link string) // opens the link; nil: a new Browser does
}

var startLink = regexp.MustCompile(`https://\S+/start/\S+`)

func (u *user) command(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), harness.Binary(t), args...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+u.home, "CURFEW_AGENT=")
	if u.account != nil {
		cmd.Path, cmd.Dir, cmd.SysProcAttr = filepath.Join(u.home, "program"), u.home, &syscall.SysProcAttr{Credential: u.account}
	}
	return cmd
}

// withoutRoot makes the user's commands run without privileges. The user gets a new home directory with a copy of the program.
func (u *user) withoutRoot(t testing.TB) {
	t.Helper()
	const id = 54321
	home, err := os.MkdirTemp("", "curfew-home-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	if err := errors.Join(os.Chown(home, id, id), exec.Command("install", harness.Binary(t), filepath.Join(home, "program")).Run()); err != nil {
		t.Fatal(err)
	}
	u.home, u.account = home, &syscall.Credential{Uid: id, Gid: id}
}

func (u *user) curfew(t testing.TB, args ...string) harness.Result {
	t.Helper()
	cmd := u.command(t, args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	u.start(t, cmd)
	_ = cmd.Wait() // the exit code has the result
	return harness.Result{Stdout: out.String(), Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
}

// start starts a command on the user's host.
func (u *user) start(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	start := cmd.Start
	if u.host != nil {
		start = func() error { return u.host.Do(cmd.Start) }
	}
	if err := start(); err != nil {
		t.Fatal(err)
	}
}

// login runs curfew login and opens the link that it prints.
func (u *user) login(t testing.TB, more ...string) harness.Result {
	t.Helper()
	return u.signIn(t, append([]string{"login", "--no-browser", "--accept-new", u.agent.Gateway}, more...)...)
}

// signIn runs a command that needs a sign-in, and opens the link that it prints.
func (u *user) signIn(t testing.TB, args ...string) harness.Result {
	t.Helper()
	cmd := u.command(t, args...)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	var out, errOut bytes.Buffer
	cmd.Stdout = &out
	u.start(t, cmd)
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		fmt.Fprintln(&errOut, lines.Text())
		if link := startLink.FindString(lines.Text()); link != "" {
			if !u.open(t, link) {
				_ = cmd.Process.Kill() // otherwise it waits for the browser
			}
		}
	}
	_ = cmd.Wait() // the exit code has the result
	return harness.Result{Stdout: out.String(), Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
}

// open signs in at the page of a link. It reports whether the last page has no error.
func (u *user) open(t testing.TB, link string) bool {
	t.Helper()
	if u.visit != nil {
		u.visit(t, link)
		return true
	}
	u.browser = oidc.NewBrowser(u.name, u.roots(t))
	if u.host != nil {
		u.browser.On(func(to string) (net.Conn, error) { return u.host.Dial("", to, harness.Timeout) })
	}
	page, err := u.browser.Walk(t.Context(), link, nil)
	if err != nil {
		t.Errorf("browser: %v", err)
		return false
	}
	if page.Status >= http.StatusBadRequest {
		t.Logf("the browser ended at %s: %d\n%s", page.URL, page.Status, page.Body)
		return false
	}
	return true
}

// roots returns the agent's certificate, which the user accepted at the first contact.
func (u *user) roots(t testing.TB) *x509.CertPool {
	t.Helper()
	pem, err := os.ReadFile(u.ca(t))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return pool
}

// ca returns the path of the agent's certificate in the user's store.
func (u *user) ca(t testing.TB) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(u.home, "curfew", "*", "ca.pem"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the agent's certificates: %v, %v", files, err)
	}
	return files[0]
}

// A user signs in, works, and sees the reason when an operator kills the session. The user then signs in again and signs out.
func TestSignIn(t *testing.T) {
	t.Parallel()
	port := peers.FreePort(t)
	agent := harness.Start(t, harness.Config{
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: '\"dba\" in identity.groups'}\n  - {name: vault, upstream: '127.0.0.1:9', allow: '\"root\" in identity.groups'}\n", peers.StartEcho(t)),
		Extra:    providerYAML(t, fmt.Sprintf("http://127.0.0.1:%d", port), "", ""),
	})
	u := &user{agent: agent, home: t.TempDir(), name: "alice"}
	if r := u.login(t); r.Code != 1 || !strings.Contains(r.Stderr, "corp cannot be reached") {
		t.Fatalf("login with the provider down: %+v", r)
	}
	options := providerOptions(agent.Gateway)
	options.Port = port
	oidc.Start(t, options)
	u.mustLogin(t)
	if r := u.curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "\necho ") {
		t.Errorf("status: %+v", r)
	}
	if r := u.curfew(t, "connect", "vault", "--", "true"); r.Code != 1 || !strings.Contains(r.Stderr, "you may use: echo") {
		t.Errorf("a service that the policy denies: %+v", r)
	}
	u.workUntilKilled(t)
	if r := u.curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "laptop stolen") {
		t.Errorf("status after the kill: %+v", r)
	}
	if r := u.login(t); r.Code != 0 {
		t.Fatalf("login again: %+v", r)
	}
	if r := u.curfew(t, "connect", "echo", "--", "sh", "-c", "exit 7"); r.Code != 7 {
		t.Errorf("a command's exit code: %+v", r)
	}
	if r := u.curfew(t, "logout"); r.Code != 0 || strings.Contains(r.Stdout, "not confirmed") {
		t.Errorf("logout: %+v", r)
	}
	if r := u.curfew(t, "connect", "echo", "--", "true"); r.Code != 4 || !strings.Contains(r.Stderr, "you signed out") {
		t.Errorf("connect after logout: %+v", r)
	}
}

// workUntilKilled uses a tunnel until an operator kills the session.
func (u *user) workUntilKilled(t *testing.T) {
	t.Helper()
	cmd := u.command(t, "connect", "echo", "-o", "json")
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var at struct{ Listen string }
	if err := json.NewDecoder(stdout).Decode(&at); err != nil {
		t.Fatalf("connect: %v\n%s", err, &errOut)
	}
	half := dial(t, at.Listen)
	if _, err := half.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	_ = half.CloseWrite()
	if b, err := io.ReadAll(half); err != nil || string(b) != "hello" {
		t.Errorf("half-close: %q, %v", b, err)
	}
	open := dial(t, at.Listen)
	if _, err := open.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(open, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if k, r := u.agent.KillJSON(t, "--subject", "alice", "--reason", "laptop stolen"); !k.Verified || k.Destroyed+k.Gone != 1 {
		t.Errorf("kill: %+v %+v", k, r)
	}
	if n, err := open.Read(make([]byte, 1)); err == nil {
		t.Errorf("%d bytes after the kill", n)
	}
	_ = cmd.Wait() // the exit code has the result
	if code := cmd.ProcessState.ExitCode(); code != 4 || !strings.Contains(errOut.String(), "laptop stolen") || !strings.Contains(errOut.String(), "curfew login") {
		t.Errorf("connect after the kill: exit code %d\n%s", code, &errOut)
	}
}

func dial(t *testing.T, addr string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(harness.Timeout))
	return c.(*net.TCPConn)
}
