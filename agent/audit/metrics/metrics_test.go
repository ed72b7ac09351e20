// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func scrape(t *testing.T, m *Metrics) (status int, text string) {
	t.Helper()
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Code, w.Body.String()
}

type source struct{ gate map[string]uint64 }

func (source) Drill() *api.LastDrill              { return &api.LastDrill{Passed: true, Time: time.Unix(1700, 0)} }
func (source) Statements() int                    { return 1 }
func (source) AwayConnectors() map[string]uint64  { return map[string]uint64{"web1": 60} }
func (source) Connectors() map[string]uint64      { return map[string]uint64{"away": 1} }
func (source) Unrevocable() map[string]uint64     { return map[string]uint64{"corp": 1} }
func (source) Sessions() int                      { return 7 }
func (s source) Gate() map[string]uint64          { return s.gate }
func (source) State() (bool, map[string]uint64)   { return true, map[string]uint64{"cluster": 2} }
func (source) Enforcer() (uint64, uint64, uint64) { return 5, 4, 1 }

func watching(version string) *Metrics {
	m := New(version)
	m.Watch(source{gate: map[string]uint64{"session-over": 3}})
	return m
}

// touch makes every metric appear once.
func touch(m *Metrics) {
	m.ConnectionOpened("db")
	m.ConnectionOpened("db")
	m.ConnectionClosed("db", session.ReasonKilled, 10, 20)
	m.Refused("", session.ReasonUnknownKey)
	m.SessionEnded(session.ReasonIdle)
	m.Statements(session.Statements{Cancelled: 2, MayRun: 1})
	m.Killed(300*time.Microsecond, 1)
	m.DeadlineLate(time.Millisecond)
	m.Destroyed("destroy", 2)
	m.Cluster.Part("engine").Inc("sync_rounds")
	m.Logins.Inc("login-completed")
	m.PolicyAnswers.Part("db").Inc("denied")
	m.StoreError("save")
}

func TestCounts(t *testing.T) {
	m := watching("v1.2.3")
	touch(m)
	status, text := scrape(t, m)
	if status != 200 {
		t.Fatalf("status %d\n%s", status, text)
	}
	for _, want := range []string{
		`curfew_build_info{version="v1.2.3"} 1`,
		`curfew_sessions 7`,
		`curfew_ready 1`,
		`curfew_drill_passed 1`,
		`curfew_drill_timestamp_seconds 1700`,
		`curfew_problems{about="cluster"} 2`,
		`curfew_connections{service="db"} 1`,
		`curfew_connections_total{reason="killed",service="db"} 1`,
		`curfew_refused_total{reason="unknown-key",service=""} 1`,
		`curfew_bytes_total{from="client",service="db"} 10`,
		`curfew_bytes_total{from="upstream",service="db"} 20`,
		`curfew_sessions_ended_total{reason="idle-timeout"} 1`,
		`curfew_statements_total{outcome="cancelled"} 2`,
		`curfew_statements_total{outcome="may-run"} 1`,
		`curfew_kill_seconds_bucket{le="0.0005"} 1`,
		`curfew_kill_seconds_bucket{le="0.00025"} 0`,
		`curfew_deadline_lateness_seconds_count 1`,
		`curfew_sockets_destroyed_total{layer="destroy"} 2`,
		`curfew_sockets_left_total 1`,
		`curfew_logins_total{result="login-completed"} 1`,
		`curfew_policy_engine_answers_total{result="denied",service="db"} 1`,
		`curfew_cluster_events_total{event="sync_rounds",part="engine"} 1`,
		`curfew_store_errors_total{operation="save"} 1`,
		`curfew_heartbeats_missing_total 1`,
		`curfew_sweeps_total 5`,
		`curfew_sockets_swept_total 4`,
		`curfew_gate_packets_total{verdict="session-over"} 3`,
		`go_goroutines `,
	} {
		if !strings.Contains(text, "\n"+want) {
			t.Errorf("no %s", want)
		}
	}
}

// While the gate's counters are unknown, the metrics leave them out instead of reporting 0.
func TestUnknownGate(t *testing.T) {
	m := New("v")
	m.Watch(source{})
	if status, text := scrape(t, m); status != 200 || strings.Contains(text, "curfew_gate") {
		t.Errorf("status %d: %s", status, text)
	}
}

func TestAgentsDoNotShareARegistry(t *testing.T) {
	a, b := watching("v"), watching("v")
	a.Killed(time.Millisecond, 1)
	if _, text := scrape(t, b); !strings.Contains(text, "\ncurfew_sockets_left_total 0") {
		t.Error("two agents share a counter")
	}
}

// increase() sees no rise in a series that appears with the value 1.
func TestCountersWithAlertsExistFromTheStart(t *testing.T) {
	alerts, err := os.ReadFile("../../../packaging/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, text := scrape(t, watching("v"))

	for _, counter := range regexp.MustCompile(`increase\((\w+)(?:\{(.*?)\})?`).FindAllStringSubmatch(string(alerts), -1) {
		isSeries := func(line string) bool {
			lacks := func(label string) bool { return !strings.Contains(line, label) }
			return strings.HasPrefix(line, counter[1]) && !slices.ContainsFunc(strings.Split(counter[2], ","), lacks)
		}
		if !slices.ContainsFunc(strings.Split(text, "\n"), isSeries) {
			t.Errorf("a new agent has no series for %s", counter[0])
		}
	}
}
