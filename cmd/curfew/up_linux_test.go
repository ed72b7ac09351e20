// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
)

// curfew runs the program in a process of its own: `curfew up` starts it again in the background. See TestMain.
func curfew(t *testing.T, wantCode int, args ...string) (out, errOut string) {
	t.Helper()
	cmd := exec.Command("curfew", args...)
	var o, e bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &e
	_ = cmd.Run()
	if code := cmd.ProcessState.ExitCode(); code != wantCode {
		t.Fatalf("curfew %q: exit %d, want %d\n%s%s", args, code, wantCode, &o, &e)
	}
	return o.String(), e.String()
}

func TestUpAndDown(t *testing.T) {
	s := newSignInServer(t)
	host, file := tokenHome(t, s)
	t.Setenv("DBUS_SESSION_BUS_ADDRESS", "unix:path=/none")
	if _, e := curfew(t, 1, "up"); !strings.Contains(e, "curfew login HOST") {
		t.Errorf("up before the first sign-in: %s", e)
	}
	curfew(t, 0, "login", host, "--accept-new", "--token-file", file)
	t.Cleanup(func() { _ = exec.Command("curfew", "down").Run() })
	out, _ := curfew(t, 0, "up", "-o", "json")
	var up client.Up
	if err := json.Unmarshal([]byte(out), &up); err != nil || len(up.Services) != 3 {
		t.Fatalf("up: %v\n%s", err, out)
	}
	conn, err := net.Dial("tcp", up.Services["db"])
	if err != nil {
		t.Fatalf("the port is closed: %v", err)
	}
	_ = conn.Close()
	if out, e := curfew(t, 0, "up"); !strings.Contains(out, up.Services["db"]) || !strings.Contains(e, "is already running") {
		t.Errorf("the second up: %s%s", out, e)
	}
	if _, e := curfew(t, 1, "up", "--foreground"); !strings.Contains(e, "curfew down") {
		t.Errorf("up --foreground beside it: %s", e)
	}
	if out, _ := curfew(t, 0, "down"); out != "the ports are closed\n" {
		t.Errorf("down: %s", out)
	}
	if out, _ := curfew(t, 0, "down"); out != "curfew up is not running\n" {
		t.Errorf("the second down: %s", out)
	}
	if conn, err := net.Dial("tcp", up.Services["db"]); err == nil {
		_ = conn.Close()
		t.Error("the port is still open")
	}
}

func TestConnectWarnsOnTheTerminal(t *testing.T) {
	s := newSignInServer(t)
	host, file := tokenHome(t, s)
	curfew(t, 0, "login", host, "--accept-new", "--token-file", file)
	s.mu.Lock()
	s.session.Left = api.Seconds(9 * time.Minute)
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "curfew", "connect", "db")
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(stderr).ReadString('\n'); !strings.Contains(line, "your session expires in ") {
		t.Errorf("curfew connect prints %q: %v", line, err)
	}
	cancel()
	_ = cmd.Wait() // it was killed
}

func TestUpAtLogin(t *testing.T) {
	s := newSignInServer(t)
	host, file := tokenHome(t, s)
	curfew(t, 0, "login", host, "--accept-new", "--token-file", file)
	bin, calls := t.TempDir(), filepath.Join(t.TempDir(), "calls")
	script := "#!/bin/sh\necho \"$*\" >>" + calls + "\n"
	if err := os.WriteFile(filepath.Join(bin, "systemctl"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	t.Setenv("https_proxy", "http://alice:s%40cret@127.0.0.1:1")
	out, _ := curfew(t, 0, "up", "--at-login", "-o", "json")
	var written struct{ Unit string }
	if err := json.Unmarshal([]byte(out), &written); err != nil {
		t.Fatal(err)
	}
	unit, err := os.ReadFile(written.Unit)
	if err != nil || !strings.Contains(string(unit), `/curfew" up --foreground --agent `+host+"\n") {
		t.Errorf("the unit: %v\n%s", err, unit)
	}
	const envName = "curfew-up.env"
	env := filepath.Join(filepath.Dir(written.Unit), envName)
	if got, _ := os.ReadFile(env); !bytes.Contains(got, []byte(`https_proxy="http://alice:s%40cret@127.0.0.1:1"`)) ||
		!bytes.Contains(unit, []byte(envName)) {
		t.Errorf("the unit does not get the proxy:\n%s%s", unit, got)
	}
	if info, err := os.Stat(env); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others can read the password of the proxy: %v, %v", info, err)
	}
	if got, _ := os.ReadFile(calls); string(got) != "--user daemon-reload\n--user enable curfew-up.service\n--user restart curfew-up.service\n" {
		t.Errorf("systemctl was called with:\n%s", got)
	}
}

func TestUpSaysWhoCanUseThePorts(t *testing.T) {
	host, file := tokenHome(t, newSignInServer(t))
	t.Setenv("DBUS_SESSION_BUS_ADDRESS", "unix:path=/none")
	curfew(t, 0, "login", host, "--accept-new", "--token-file", file)
	t.Cleanup(func() { _ = exec.Command("curfew", "down").Run() })
	if _, e := curfew(t, 0, "up", "--allow-other-users"); !strings.Contains(e, "all users of this computer") {
		t.Errorf("no note about open ports: %s", e)
	}
	curfew(t, 1, "up", "--only-me") // it must not seem to have worked
	curfew(t, 0, "down")
	if _, e := curfew(t, 0, "up", "--only-me"); e != "" {
		t.Errorf("a note about closed ports: %s", e)
	}
	curfew(t, 1, "up", "--allow-other-users")
}
