// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A user signs in, works, and sees the reason when an operator kills the session. The user then signs in again and signs out.
func TestSignIn(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	port := peers.FreePort(t)
	agent := harness.Start(t, harness.Config{
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: '\"dba\" in identity.groups'}\n  - {name: vault, upstream: '127.0.0.1:9', allow: '\"root\" in identity.groups'}\n", peers.StartEcho(t)),
		Extra:    sso.ProviderYAML(t, fmt.Sprintf("http://127.0.0.1:%d", port), "", ""),
	})
	u := sso.NewUser(t, agent, "alice")
	if r := u.Login(t); r.Code != 1 || !strings.Contains(r.Stderr, "corp cannot be reached") {
		t.Fatalf("login with the provider down: %+v", r)
	}
	options := sso.ProviderOptions(agent.Gateway)
	options.Port = port
	oidc.Start(t, options)
	u.MustLogin(t)
	if r := u.Curfew(t, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "\necho ") {
		t.Errorf("status: %+v", r)
	}
	if r := u.Curfew(t, "connect", "vault", "--", "true"); r.Code != 1 || !strings.Contains(r.Stderr, "available services: echo") {
		t.Errorf("a service that the policy denies: %+v", r)
	}
	workUntilKilled(t, u)
	if r := u.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "laptop stolen") {
		t.Errorf("status after the kill: %+v", r)
	}
	if r := u.Login(t); r.Code != 0 {
		t.Fatalf("login again: %+v", r)
	}
	if r := u.Curfew(t, "connect", "echo", "--", "sh", "-c", "exit 7"); r.Code != 7 {
		t.Errorf("a command's exit code: %+v", r)
	}
	if r := u.Curfew(t, "logout"); r.Code != 0 || strings.Contains(r.Stdout, "n't confirm") {
		t.Errorf("logout: %+v", r)
	}
	if r := u.Curfew(t, "connect", "echo", "--", "true"); r.Code != 4 || !strings.Contains(r.Stderr, "you signed out") {
		t.Errorf("connect after logout: %+v", r)
	}
}

// workUntilKilled uses a tunnel until an operator kills the session.
func workUntilKilled(t *testing.T, u *sso.User) {
	t.Helper()
	cmd := u.Command(t, "connect", "echo", "-o", "json")
	stdout := kit.Must(cmd.StdoutPipe())(t)
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	kit.Check(t, cmd.Start())
	var at struct{ Listen string }
	if err := json.NewDecoder(stdout).Decode(&at); err != nil {
		t.Fatalf("connect: %v\n%s", err, &errOut)
	}
	half := harness.Dial(t, at.Listen)
	kit.Must(half.Write([]byte("hello")))(t)
	_ = half.CloseWrite()
	if b, err := probe.ReadToEnd(t, half); err != nil || string(b) != "hello" {
		t.Errorf("half-close: %q, %v", b, err)
	}
	open := harness.Dial(t, at.Listen)
	probe.MustWork(t, open)
	if k, r := u.Agent.KillJSON(t, "--subject", "alice", "--reason", "laptop stolen"); !k.Verified || k.Destroyed+k.Gone != 1 {
		t.Errorf("kill: %+v %+v", k, r)
	}
	probe.MustEnd(t, open)
	_ = cmd.Wait() // the exit code has the result
	if code := cmd.ProcessState.ExitCode(); code != 4 || !strings.Contains(errOut.String(), "laptop stolen") || !strings.Contains(errOut.String(), "curfew login") {
		t.Errorf("connect after the kill: exit code %d\n%s", code, &errOut)
	}
}
