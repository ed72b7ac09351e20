// SPDX-License-Identifier: Apache-2.0

//go:build linux

package opa_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/opa"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// docs/reference/policy.md describes the input of these policies.
const (
	dbaOnly = `package curfew

default decision := {"allow": false, "reason": "not a database administrator"}

decision := {"allow": true} if {
	"dba" in input.identity.groups
	input.service in ["db", "slow"]
	net.cidr_contains("127.0.0.0/8", input.source)
	time.parse_rfc3339_ns(input.session.deadline) > time.parse_rfc3339_ns(input.time)
	time.parse_rfc3339_ns(input.identity.auth_time) >= 0
}
`
	nobody = `package curfew

decision := {"allow": false, "reason": "frozen for the night"}
`
)

// counted returns the agent's metrics.
func (w *world) counted(t *testing.T) string {
	t.Helper()
	resp := kit.Must(http.Get("http://" + w.metrics + "/metrics"))(t)
	defer resp.Body.Close()
	text := kit.Must(io.ReadAll(resp.Body))(t)
	return string(text)
}

// world is an agent with two services that use a real Open Policy Agent. The agent caches answers for the service slow for an hour.
type world struct {
	agent   *harness.Agent
	metrics string // address of the metrics
	engine  *opa.Server
}

func newWorld(t *testing.T, policy string, every time.Duration) *world {
	t.Helper()
	w := &world{engine: opa.Start(t, policy), metrics: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))}
	token := kit.TempFile(t, "token", opa.Token+"\n")
	service := func(name, cache string) string {
		return fmt.Sprintf("  - {name: %s, upstream: %q, allow: 'true', opa: {url: %s/curfew/decision, timeout: 5s, cache: %s, token_file: %s, ca_file: %s,\n"+
			"     revalidate: {every: %s}}}\n", name, peers.StartEcho(t), w.engine.URL, cache, token, w.engine.CA, every)
	}
	w.agent = harness.Start(t, harness.Config{Extra: "metrics: " + w.metrics, Services: service("db", "1s") + service("slow", "1h")})
	return w
}

// line waits for a line of the agent's log that contains all texts. It returns the last one.
func (w *world) line(t *testing.T, texts ...string) (found string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("a line with %q", texts), func() error {
		for l := range strings.Lines(w.agent.Log()) {
			has := true
			for _, text := range texts {
				has = has && strings.Contains(l, text)
			}
			if has {
				found = l
			}
		}
		if found == "" {
			return errors.New("there is none")
		}
		return nil
	})
	return found
}

var decisionID = regexp.MustCompile(`decision_id["=:]+([0-9a-f-]{36})`)

// decision returns the decision ID in a line of the agent's log. It waits for a decision with this ID and result in the engine's log.
func (w *world) decision(t *testing.T, line, result string) string {
	t.Helper()
	m := decisionID.FindStringSubmatch(line)
	if m == nil {
		t.Fatalf("no decision in %s", line)
	}
	harness.Eventually(t, "the decision in the engine's log", func() error {
		for l := range strings.Lines(w.engine.Log()) {
			var entry struct {
				DecisionID string `json:"decision_id"`
				Result     json.RawMessage
			}
			if json.Unmarshal([]byte(l), &entry) == nil && entry.DecisionID == m[1] && strings.Contains(string(entry.Result), result) {
				return nil
			}
		}
		return errors.New("it is not there")
	})
	return m[1]
}

// The policy engine allows and denies connections with the input that the agent sends. Both logs have the same decision IDs. A new policy
// applies when cached answers expire, and also to live connections. Without an engine all connections are refused.
func TestPolicyEngine(t *testing.T) {
	t.Parallel()
	w := newWorld(t, dbaOnly, 0)
	_, alice := w.agent.CreateSession(t, "alice", time.Hour, "--group", "dba")
	_, bob := w.agent.CreateSession(t, "bob", time.Hour)

	db, err := w.agent.TryConnect(t, alice, "db")
	if err != nil {
		t.Fatalf("a database administrator is refused: %v\n%s", err, w.agent.Log())
	}
	w.decision(t, w.line(t, "connection opened", "alice"), `"allow":true`)
	slow := kit.Must(w.agent.TryConnect(t, alice, "slow"))(t)
	if _, err := w.agent.TryConnect(t, bob, "db"); !probe.IsEnd(t, err) {
		t.Fatal("another user is accepted")
	}
	id := w.decision(t, w.line(t, "connection refused", "bob", "the policy engine does not allow it: not a database administrator"), `"allow":false`)
	if r := w.agent.MustCurfew(t, "events"); !strings.Contains(r.Stdout, "decision="+id) {
		t.Errorf("events do not have decision %s:\n%s", id, r.Stdout)
	}

	w.engine.Policy(t, nobody)
	harness.Eventually(t, "the new policy to count", func() error {
		if _, err := w.agent.TryConnect(t, alice, "db"); !probe.IsEnd(t, err) {
			return errors.New("alice is accepted")
		}
		return nil
	})
	w.decision(t, w.line(t, "connection refused", "alice", "frozen for the night"), "frozen")
	if _, err := w.agent.TryConnect(t, alice, "slow"); err != nil {
		t.Errorf("a cached answer is not used: %v", err)
	}
	for name, c := range map[string]*tls.Conn{"db": db, "slow": slow} {
		if err := probe.Echo(c); err != nil {
			t.Errorf("%s: a connection ended before the next request to the engine: %v", name, err)
		}
	}
	harness.Signal(t, w.agent.EnforcerPID(), syscall.SIGHUP)
	probe.MustEnd(t, db)
	probe.MustEnd(t, slow)
	w.decision(t, w.line(t, "policy no longer allows a connection", "service=slow"), "frozen")

	w.engine.Policy(t, dbaOnly)
	harness.Eventually(t, "the old policy to count again", func() error {
		_, err := w.agent.TryConnect(t, alice, "db")
		return err
	})
	w.engine.Stop()
	harness.Eventually(t, "refusals without an engine", func() error {
		if _, err := w.agent.TryConnect(t, alice, "db"); !probe.IsEnd(t, err) {
			return errors.New("alice is accepted")
		}
		return nil
	})
	w.line(t, "connection refused", "alice", "the policy engine returned no decision")
	for _, result := range []string{"allowed", "denied", "error", "cached"} {
		service := "db"
		if result == "cached" {
			service = "slow"
		}
		if want := fmt.Sprintf("curfew_policy_engine_answers_total{result=%q,service=%q}", result, service); !strings.Contains(w.counted(t), want) {
			t.Errorf("metrics do not have %s", want)
		}
	}
}
