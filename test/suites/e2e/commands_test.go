// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// curfew doctor tries each layer of enforcement. It gives a hint for each that does not work. Its exit code says whether the agent
// can start.
func TestDoctor(t *testing.T) {
	t.Parallel()
	type finding struct {
		Name, Detail, Hint string
		OK, Untested       bool
	}
	for who, code := range map[string]int{"root": 0, "nobody": 1} {
		laptop := harness.NewLaptop(t)
		if who != "root" {
			laptop.WithoutRoot(t)
		}

		res := laptop.Curfew(t, "doctor", "-o", "json")
		var list []finding
		if err := json.Unmarshal([]byte(res.Stdout), &list); err != nil || res.Code != code {
			t.Fatalf("%s: %v, %+v", who, err, res)
		}
		layers := map[string]bool{"destroy": true, "sweep": true, "gate": true, "stack": true}
		for _, f := range list {
			if layers[f.Name] && f.OK != (who == "root") || !f.OK && (f.Hint == "" || f.Detail == "") {
				t.Errorf("%s: %+v", who, f)
			}
			if layers[f.Name] && f.Untested == f.OK {
				t.Errorf("%s: a layer must work, or be unknown: %+v", who, f)
			}
			delete(layers, f.Name)
		}
		if len(layers) > 0 {
			t.Errorf("%s: no result for %v", who, layers)
		}
		if who == "nobody" && !strings.Contains(res.Stderr, "run as root") {
			t.Errorf("no hint to run it as root: %s", res.Stderr)
		}
	}
}

// The demo's exit code is 0 only if all results are as promised.
func TestDemo(t *testing.T) {
	t.Parallel()

	laptop := harness.NewLaptop(t)
	laptop.Program = harness.Demo(t)
	out := laptop.MustCurfew(t, "-o", "json", "--streams", "10", "--session", "3s").Stdout
	var rounds []struct {
		Streams, Destroyed int
		Before             uint64 `json:"bytes_before"`
		After              int    `json:"stamps_after_deadline"`
		Refused            bool   `json:"refused_after"`
		Again              bool   `json:"signed_in_again"`
	}
	if err := json.Unmarshal([]byte(out), &rounds); err != nil || len(rounds) != 3 {
		t.Fatalf("%v: %s", err, out)
	}
	for i, r := range rounds {
		if r.Destroyed != r.Streams || r.Streams < 3 || r.Before == 0 || r.After != 0 || !r.Refused || i < 2 && !r.Again {
			t.Errorf("%+v", r)
		}
	}
}

// curfew-demo --keep prints a working CURFEW_SOCKET. After an interrupt it removes all its files.
func TestDemoIsKept(t *testing.T) {
	t.Parallel()
	laptop := harness.NewLaptop(t)
	cmd := laptop.Exec(t, harness.Demo(t), "--keep", "--streams", "3", "--session", "3s")
	cmd.Cancel = nil // the demo must end in order
	var out output
	cmd.Stdout, cmd.Stderr = &out, &out
	kit.Check(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() { _ = cmd.Process.Signal(os.Interrupt); <-ended })
	says := regexp.MustCompile(`export CURFEW_SOCKET=(\S+)`)
	harness.Eventually(t, "the demo to be kept", func() error {
		if says.FindStringSubmatch(out.String()) == nil {
			return errors.New(out.String())
		}
		return nil
	})
	socket := says.FindStringSubmatch(out.String())[1]
	laptop.MustCurfew(t, "sessions", "--socket", socket)
	kit.Check(t, cmd.Process.Signal(os.Interrupt))
	err := <-ended
	ended <- err // for the cleanup
	if err != nil {
		t.Errorf("interrupted: %v\n%s", err, out.String())
	}
	if _, err := os.Stat(filepath.Dir(filepath.Dir(socket))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the demo left %s: %v", socket, err)
	}
}

// Each selector of curfew kill finds the right sessions. A dry run ends none.
func TestKillSelectors(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	sessions := map[string]*tls.Conn{}
	ids := map[string]string{}
	for name, groups := range map[string][]string{"alice": {"--group", "dba"}, "bob": {"--group", "ops"}, "carol": {"--group", "ops", "--group", "dba"}} {
		s, creds := r.CreateSession(t, name, time.Hour, groups...)
		sessions[name], ids[name] = mustConnect(t, r.addr, creds), s.ID.String()
	}
	r.CreateSession(t, "idle", time.Hour) // without a connection
	for _, tc := range []struct {
		args []string
		want int
	}{
		{[]string{ids["bob"][:12]}, 1},
		{[]string{"--subject", "alice"}, 1},
		{[]string{"--group", "dba"}, 2},
		{[]string{"--service", "echo"}, 3},
		{[]string{"--group", "ops", "--subject", "carol"}, 1},
		{[]string{"--where", `"ops" in identity.groups && !("dba" in identity.groups)`}, 1},
		{[]string{"--all"}, 4},
	} {
		k, res := r.KillJSON(t, append(tc.args, "--dry-run")...)
		if res.Code != 0 || len(k.Sessions) != tc.want || k.Destroyed != 0 {
			t.Errorf("kill %v: %d sessions, want %d; %+v", tc.args, len(k.Sessions), tc.want, res)
		}
	}
	for name, c := range sessions {
		if err := probe.Echo(c); err != nil {
			t.Errorf("a dry run ended %s's connection: %v", name, err)
		}
	}
	if res := r.Curfew(t, "kill", "--group", "nobody"); res.Code != 1 {
		t.Errorf("a kill that matches no session: %+v", res)
	}
	if k, res := r.KillJSON(t, "--where", `identity.subject in ["alice", "bob"]`); res.Code != 0 || k.Destroyed+k.Gone != 2 || !k.Verified {
		t.Errorf("%+v %+v", k, res)
	}
	mustAbort(t, sessions["alice"])
	mustAbort(t, sessions["bob"])
	if err := probe.Echo(sessions["carol"]); err != nil {
		t.Errorf("the kill ended a session that it did not select: %v", err)
	}
}

// curfew config check accepts the configuration of the running agent, although the agent itself uses the ports.
func TestConfigCheckBesideTheRunningAgent(t *testing.T) {
	t.Parallel()
	r := newRig(t, fmt.Sprintf("metrics: 127.0.0.1:%d\ncluster: {listen: 127.0.0.1:%d, start_alone: true}", peers.FreePort(t), peers.FreePort(t)))
	r.MustCurfew(t, "config", "check", r.ConfigPath())
	other := peers.Redis(t)
	body := kit.Must(os.ReadFile(r.ConfigPath()))(t)
	path := filepath.Join(t.TempDir(), "changed.yaml")
	kit.Check(t, os.WriteFile(path, bytes.Replace(body, []byte(r.addr), []byte(other), 1), 0o600))
	if res := r.Curfew(t, "config", "check", path); res.Code != 1 || !strings.Contains(res.Stderr, "another program is listening on "+other) {
		t.Errorf("a port that Redis uses: %+v", res)
	}
}

// Users confirm a fingerprint at their first sign-in. Operators see the same fingerprint.
func TestOperatorSeesTheFingerprint(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	u := newUser(t, r.Agent, "alice")
	said, _ := u.Command(t, "login", r.Gateway).CombinedOutput() // fails: the fingerprint is not confirmed
	shown := regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(string(said))
	status := r.MustCurfew(t, "status").Stdout
	if shown == "" || !strings.Contains(status, "fingerprint: "+shown+"\n") || !strings.Contains(r.Log(), "fingerprint="+shown) {
		t.Errorf("the user sees:\n%s\nthe operator:\n%s", said, status)
	}
}

// The agent serves its metrics on the configured listener.
func TestMetricsListener(t *testing.T) {
	t.Parallel()
	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	r := newRig(t, "metrics: "+addr)
	r.CreateSession(t, "alice", time.Hour)
	resp := kit.Must(http.Get("http://" + addr + "/metrics"))(t)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), "\ncurfew_sessions 1\n") {
		t.Errorf("%s, %v\n%s", resp.Status, err, body)
	}
}
