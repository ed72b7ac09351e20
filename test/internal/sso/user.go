// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/internal/network"
	"github.com/curfew-proxy/curfew/test/internal/chromium"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

// User has the curfew program, a home directory and a browser.
type User struct {
	Agent   *harness.Agent
	Home    string
	Name    string
	Env     []string                        // more variables for the program
	account *syscall.Credential             // runs the program; nil: root
	Browser *oidc.Browser                   // browser of the last sign-in
	Host    *network.Host                   // host of the program and the browser; nil: this one
	Visit   func(t testing.TB, link string) // opens the link; nil: a new Browser does
}

// StartLink matches the link that a sign-in prints.
var StartLink = regexp.MustCompile(`https://\S+/start/\S+`)

// LoginOnceReached signs in. It tries again while the agent cannot reach the provider.
func (u *User) LoginOnceReached(t testing.TB) (r harness.Result) {
	t.Helper()
	harness.Eventually(t, "the provider", func() error {
		if r = u.Login(t); strings.Contains(r.Stderr, "cannot be reached") {
			return errors.New(r.Stderr)
		}
		return nil
	})
	return r
}

// SPKI returns the hash of the public key of the agent's certificate, in Chromium's format. It checks that the user trusts the certificate.
func (u *User) SPKI(t testing.TB) string {
	t.Helper()
	return chromium.SPKI(t, u.Agent.Gateway, u.roots(t))
}

// Credentials returns the files that a sign-in has left.
func (u *User) Credentials(t testing.TB) harness.Credentials {
	t.Helper()
	store := filepath.Dir(u.ca(t))
	return harness.Credentials{Cert: filepath.Join(store, "cert.pem"), Key: filepath.Join(store, "key.pem"), CA: filepath.Join(store, "ca.pem")}
}

// MustLogin is LoginOnceReached for a sign-in that must work.
func (u *User) MustLogin(t testing.TB) {
	t.Helper()
	if r := u.LoginOnceReached(t); r.Code != 0 {
		t.Fatalf("login: %+v", r)
	}
}

// KeepBrowser makes the user's next sign-ins use the browser of the last one, which the provider knows.
func (u *User) KeepBrowser() {
	u.Visit = func(t testing.TB, link string) {
		if page, err := u.Browser.Walk(t.Context(), link, nil); err != nil || page.Status >= http.StatusInternalServerError {
			t.Fatalf("browser: %v, %+v", err, page)
		}
	}
}

// Command returns a curfew command of the user.
func (u *User) Command(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), harness.Binary(t), args...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+u.Home, "CURFEW_AGENT=")
	cmd.Env = append(cmd.Env, u.Env...)
	if u.account != nil {
		cmd.Path, cmd.Dir, cmd.SysProcAttr = filepath.Join(u.Home, "program"), u.Home, &syscall.SysProcAttr{Credential: u.account}
	}
	return cmd
}

// WithoutRoot makes the user's commands run without privileges. The user gets a new home directory with a copy of the program.
func (u *User) WithoutRoot(t testing.TB) {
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
	u.Home, u.account = home, &syscall.Credential{Uid: id, Gid: id}
}

// Curfew runs a curfew command of the user.
func (u *User) Curfew(t testing.TB, args ...string) harness.Result {
	t.Helper()
	cmd := u.Command(t, args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	u.Start(t, cmd)
	_ = cmd.Wait() // the exit code has the result
	return harness.Result{Stdout: out.String(), Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
}

// Start starts a command on the user's host.
func (u *User) Start(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	start := cmd.Start
	if u.Host != nil {
		start = func() error { return u.Host.Do(cmd.Start) }
	}
	if err := start(); err != nil {
		t.Fatal(err)
	}
}

// Login runs curfew login and opens the link that it prints.
func (u *User) Login(t testing.TB, more ...string) harness.Result {
	t.Helper()
	return u.SignIn(t, append([]string{"login", "--no-browser", "--accept-new", u.Agent.Gateway}, more...)...)
}

// SignIn runs a command that needs a sign-in, and opens the link that it prints.
func (u *User) SignIn(t testing.TB, args ...string) harness.Result {
	t.Helper()
	cmd := u.Command(t, args...)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	var out, errOut bytes.Buffer
	cmd.Stdout = &out
	u.Start(t, cmd)
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		fmt.Fprintln(&errOut, lines.Text())
		if link := StartLink.FindString(lines.Text()); link != "" {
			if !u.open(t, link) {
				_ = cmd.Process.Kill() // otherwise it waits for the browser
			}
		}
	}
	_ = cmd.Wait() // the exit code has the result
	return harness.Result{Stdout: out.String(), Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
}

// open signs in at the page of a link. It reports whether the last page has no error.
func (u *User) open(t testing.TB, link string) bool {
	t.Helper()
	if u.Visit != nil {
		u.Visit(t, link)
		return true
	}
	u.Browser = oidc.NewBrowser(u.Name, u.roots(t))
	if u.Host != nil {
		u.Browser.On(func(to string) (net.Conn, error) { return u.Host.Dial("", to, harness.Timeout) })
	}
	page, err := u.Browser.Walk(t.Context(), link, nil)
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
func (u *User) roots(t testing.TB) *x509.CertPool {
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
func (u *User) ca(t testing.TB) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(u.Home, "curfew", "*", "ca.pem"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the agent's certificates: %v, %v", files, err)
	}
	return files[0]
}

// UpgradeAtEachStep makes a user's browser wait for an upgrade before each page of the agent and before the client's.
func (u *User) UpgradeAtEachStep(upgrades *int) {
	u.Visit = func(t testing.TB, link string) {
		u.Browser = oidc.NewBrowser(u.Name, u.roots(t))
		page, err := u.Browser.Walk(t.Context(), link, func(to *url.URL) bool {
			if to.Host == u.Agent.Gateway || to.Query().Has("code") {
				upgrade(t, u.Agent)
				*upgrades++
			}
			return false
		})
		if err != nil || page.Status >= 400 {
			t.Fatalf("browser: %+v, %v", page, err)
		}
	}
}

// LogoutLink matches the link that a sign-out prints.
var LogoutLink = regexp.MustCompile(`https://\S+/logout/\S+`)
