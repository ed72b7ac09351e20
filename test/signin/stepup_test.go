// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A service can require a recent authentication. Without one it refuses the user with a hint. After the required sign-in it accepts the user,
// and the connections of the old session continue.
func TestStepUp(t *testing.T) {
	t.Parallel()
	d := deploy(t, fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n  - {name: vault, upstream: %[1]q, allow: 'true', require: {max_age: 15m}}\n", peers.StartEcho(t)),
		", device: true", "sessions: {reauthenticate: []}\n") // the provider is then not asked for auth_time
	cfg, agent := d.config, d.agent
	u := &user{agent: agent, home: t.TempDir(), name: "alice"}
	u.mustLogin(t)
	if r := u.curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "curfew login --service vault") {
		t.Errorf("status: %+v", r)
	}
	if r := u.curfew(t, "connect", "vault", "--", "true"); r.Code != 1 || !strings.Contains(r.Stderr, "hint: run `curfew login --service vault`") {
		t.Errorf("connect: %+v", r)
	}
	// Some clients connect without asking for the requirements first. The gateway refuses them.
	if _, err := u.dialService(t, "vault", "ping"); err == nil {
		t.Error("the service accepts a connection without a recent authentication")
	}
	logged(t, agent, "step-up-required")
	open, err := u.dialService(t, "echo", "before")
	if err != nil {
		t.Fatal(err)
	}
	if r := u.login(t, "--service", "vault"); r.Code != 0 || !strings.Contains(r.Stderr, "vault asks for another sign-in") {
		t.Fatalf("login for the service: %+v", r)
	}
	if err := exchange(open, "after"); err != nil {
		t.Errorf("a connection of the old session: %v", err)
	}
	vault, err := u.dialService(t, "vault", "ping")
	if err != nil {
		t.Errorf("a connection after the sign-in: %v", err)
	}
	if r := u.curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "curfew connect vault") {
		t.Errorf("status after the sign-in: %+v", r)
	}
	// New requirements apply to live connections, too.
	cfg.Services = strings.ReplaceAll(cfg.Services, "max_age: 15m", "acr: [mfa]")
	agent.Configure(t, cfg)
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	if n, err := vault.Read(make([]byte, 1)); err == nil {
		t.Errorf("%d bytes from a service with new requirements", n)
	}
	if err := exchange(open, "still"); err != nil {
		t.Errorf("a service without requirements: %v", err)
	}
	logged(t, agent, "policy no longer allows a connection")
	logged(t, agent, "not one of mfa")
}

// logged waits until the agent's log contains text.
func logged(t *testing.T, agent *harness.Agent, text string) {
	t.Helper()
	harness.Eventually(t, "the log to say "+text, func() error {
		if !strings.Contains(agent.Log(), text) {
			return errors.New("not in the log")
		}
		return nil
	})
}

// dialService connects to a service with the user's key, like a program without curfew connect, and sends text.
func (u *user) dialService(t *testing.T, service, text string) (*tls.Conn, error) {
	t.Helper()
	dir := filepath.Dir(u.ca(t))
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, client.CertFile), filepath.Join(dir, client.KeyFile))
	if err != nil {
		t.Fatal(err)
	}
	c := tls.Client(dial(t, u.agent.Gateway), &tls.Config{ServerName: service, Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true})
	return c, exchange(c, text)
}

// exchange sends text and reads its echo.
func exchange(c *tls.Conn, text string) error {
	if _, err := c.Write([]byte(text)); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, len(text)))
	return err
}
