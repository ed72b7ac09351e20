// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// drill runs "curfew drill" at a node.
func (n *node) drill(t *testing.T) (api.DrillResult, harness.Result) {
	t.Helper()
	out := n.Curfew(t, "drill", "-o", "json")

	res := harness.Decode[api.DrillResult](t, out)
	return res, out
}

// mustPassDrill runs a drill, and checks the figures of each stream.
func (n *node) mustPassDrill(t *testing.T, nodes int) {
	t.Helper()
	res, out := n.drill(t)
	if out.Code != 0 || !res.Verdict.Over || len(res.Nodes) != nodes {
		t.Fatalf("%+v", out)
	}

	for _, drilled := range res.Nodes {
		for _, s := range []*api.DrilledStream{drilled.Kill, drilled.Deadline} {
			if s.Bytes < 16 || s.BytesAfterEnd != 0 || !s.Verified || !slices.Contains(s.Layers, "gate") {
				t.Errorf("%s: %+v", drilled.Name, s)
			}
		}
	}
}

// mustFailDrill runs a drill, and checks that it blames exactly one node.
func (n *node) mustFailDrill(t *testing.T, culprit *node, state string, kind api.ProblemKind, text string) {
	t.Helper()
	res, out := n.drill(t)
	if out.Code != 3 || res.Verdict.Over || !strings.Contains(out.Stderr, text) {
		t.Fatalf("want status 3 and %q: %+v", text, out)
	}

	for _, p := range res.Verdict.Problems {
		if p.Node != culprit.Name || p.Kind != kind {
			t.Errorf("want only %s on %s: %+v", kind, culprit.Name, p)
		}
	}
	for _, drilled := range res.Nodes {
		want := api.DrillPassed
		if drilled.Name == culprit.Name {
			want = state
		}
		if drilled.State != want {
			t.Errorf("%s is %s, want %s", drilled.Name, drilled.State, want)
		}
	}
}

// shows waits until the output of a command has some texts.
func (n *node) shows(t *testing.T, command string, texts ...string) {
	t.Helper()
	harness.Eventually(t, "the output of "+command, func() error {
		out := n.Curfew(t, strings.Fields(command)...).Stdout
		for _, text := range texts {
			if !strings.Contains(out, text) {
				return fmt.Errorf("no %q in:\n%s", text, out)
			}
		}
		return nil
	})
}

// recordsSince returns the records of all nodes, without those about the members.
func (n *node) recordsSince(t *testing.T, since time.Time) []api.AuditRecord {
	t.Helper()
	res := kit.Must(n.Control.Audit(t.Context(), api.AuditQuery{Since: since, Limit: 100}))(t)
	return slices.DeleteFunc(res.Records, func(r api.AuditRecord) bool {
		return r.Action == api.AuditCluster || r.Time.Before(since)
	})
}

func TestDrillPassesAndTouchesNobody(t *testing.T) {
	t.Parallel()
	// The drill's own streams come from loopback without a PROXY header, and no rule allows its sessions.
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Allow: `identity.subject == "drill"`,
		Extra: "trusted_proxies: [127.0.0.0/8]"})
	leader, other := r.nodes[0], r.nodes[1]
	leader.Curfew(t, "kill", "--all") // its cutoff must not keep later drills out
	_, creds := leader.CreateSession(t, "drill", time.Hour)
	streams := r.openAll(t, creds, 10*time.Millisecond)

	if strings.Contains(other.Metrics(t), "curfew_drill_passed ") {
		t.Error("a metric before the first drill")
	}
	other.shows(t, "status", "last drill:  none yet")

	began := time.Now()
	leader.mustPassDrill(t, 3)

	for _, s := range streams {
		if !s.live(t) {
			t.Errorf("the drill has cut a user at %s", s.node.Name)
		}
	}
	for _, n := range r.nodes {
		n.shows(t, "status", "1 session, 1 connection", "last drill:  passed on 3 nodes")
		if list := n.MustCurfew(t, "sessions", "list", "--all").Stdout; strings.Count(list, "\n") != 2 {
			t.Errorf("%s lists more than the user's session:\n%s", n.Name, list)
		}

		metrics := n.Metrics(t)
		if !strings.Contains(metrics, "curfew_drill_passed 1") ||
			!strings.Contains(metrics, "curfew_drill_timestamp_seconds") {
			t.Errorf("%s has no metrics of the drill", n.Name)
		}
		if strings.Contains(metrics, session.DrillService) || strings.Contains(metrics, "curfew_sessions_ended_total{") {
			t.Errorf("%s counts the drill as users:\n%s", n.Name, metrics)
		}
	}

	records := other.recordsSince(t, began)
	if len(records) != 1 || records[0].Action != api.AuditDrill || len(records[0].Drill.Nodes) != 3 {
		t.Errorf("want one record of the drill: %+v", records)
	}

	leader.Stop(t)
	leader.Run(t)
	leader.shows(t, "status", "last drill:  passed on 3 nodes")
}

// The caller hangs up, and reloads and explanations run meanwhile. The drill does not notice them, and they do not see it.
func TestInterruptedDrillFinishesByItself(t *testing.T) {
	t.Parallel()
	n := &node{&harness.Node{Agent: harness.Start(t, harness.Config{
		Services: "  - {name: db, upstream: '127.0.0.1:1', allow: true}\n"})}}

	ctx, interrupt := context.WithCancel(t.Context())
	var drilling sync.WaitGroup
	drilling.Go(func() { _, _ = n.Control.Drill(ctx) })
	harness.Eventually(t, "the drill to begin", func() error {
		if st, err := n.Control.Status(t.Context()); err != nil || (st.Sessions == 0 && st.Drill == nil) {
			return fmt.Errorf("%+v, %v", st, err)
		}
		return nil
	})
	interrupt()
	drilling.Wait()

	harness.Eventually(t, "the end of the drill", func() error {
		for _, command := range [][]string{{"reload"}, {"explain", "db"}} {
			if out := n.MustCurfew(t, command...).Stdout; strings.Contains(out, "drill ") {
				t.Fatalf("%s:\n%s", command, out)
			}
		}
		if st, err := n.Control.Status(t.Context()); err != nil || st.Drill == nil {
			return fmt.Errorf("%+v, %v", st, err)
		}
		return nil
	})
	n.shows(t, "status", "0 sessions, 0 connections", "last drill:  passed on 1 node")
}

func TestDrillIsRepeatedAfterAKillOfAll(t *testing.T) {
	t.Parallel()
	n := &node{&harness.Node{Agent: harness.Start(t, harness.Config{
		Services: "  - {name: db, upstream: '127.0.0.1:1', allow: true}\n"})}}

	var res api.DrillResult
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		res, err = n.Control.Drill(t.Context())
		err = api.ExceptVerdict(err)
	}()

	harness.Eventually(t, "the session that waits for its deadline", func() error {
		sessions, _ := n.Control.Sessions(t.Context(), "", false)
		isSecond := len(sessions) == 1 && sessions[0].Deadline.Sub(sessions[0].Created) < 10*time.Second
		if st, _ := n.Control.Status(t.Context()); !isSecond && st.Drill == nil {
			return fmt.Errorf("%+v", sessions)
		}
		return nil
	})
	kill, _ := n.Control.Kill(t.Context(), api.KillRequest{All: true})
	near, _ := n.Control.Near(t.Context(), "dril")
	if len(kill.ComeBack)+len(near) > 0 {
		t.Errorf("a drill is taken for a user: %+v, %q", kill.ComeBack, near)
	}

	<-done
	if err != nil || !res.Verdict.Over {
		t.Errorf("%+v, %v", res.Verdict, err)
	}

	// On a starved host, the kill can come after the drill.
	if len(kill.Sessions) > 0 && !res.Verdict.Has(api.ProblemDrillRepeated) {
		t.Errorf("the repeat is not reported: %+v", res.Verdict)
	}
	if len(kill.Sessions) > 0 {
		n.shows(t, "audit --action drill", "this was the second attempt")
	}
}

func TestDrillFindsADetachedGate(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	leader, broken := r.nodes[0], r.nodes[1]

	for _, direction := range []string{"gate_ingress", "gate_egress"} {
		gate, err := link.LoadPinnedLink(filepath.Join("/sys/fs/bpf/curfew", broken.Name, direction), nil)
		kit.Check(t, err)
		kit.Check(t, errors.Join(gate.Detach(), gate.Close()))

		leader.mustFailDrill(t, broken, api.DrillFailed, api.ProblemDataAfterEnd, "data got through after termination")
		if direction == "gate_ingress" { // a member publishes its health every few seconds, so once is enough
			leader.shows(t, "nodes", "GATE OPEN", "on "+broken.Name+": enforcement: the gate isn't working")
			leader.shows(t, "top --once", "1 of 2 nodes enforcing", "last drill: FAILED")

			_, creds := broken.CreateSession(t, "bob", time.Hour)
			broken.mustOpen(t, creds, 0)
			if kill, out := broken.KillJSON(t, "--subject", "bob"); !slices.Equal(kill.Layers, []string{"destroy"}) {
				t.Errorf("a kill names a gate that does not work: %+v", out)
			}
		}
		broken.shows(t, "status", "last drill:  FAILED", "enforcement: the gate isn't working")
		if !strings.Contains(broken.Metrics(t), "curfew_drill_passed 0") {
			t.Error("the metric does not show the failure")
		}

		broken.Stop(t) // as the hint says
		broken.Run(t)
		r.waitJoined(t)
	}

	broken.mustPassDrill(t, 2)
	leader.shows(t, "status", "last drill:  passed on 2 nodes")
}

func TestNodeInUserSpaceIsVisibleAndFailsTheDrill(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	gateway, weak := r.nodes[0], r.nodes[1]
	gateway.shows(t, "top --once", "2 of 2 nodes enforcing")

	weak.Stop(t)
	weak.editConfig(t, "user: ", "enforcement: userspace\nuser: ")
	weak.Run(t)
	r.waitJoined(t)

	problem := "on " + weak.Name + ": enforcement: in user space only"
	gateway.shows(t, "status", problem)
	gateway.shows(t, "nodes", "user space\n", problem)
	gateway.shows(t, "top --once", "1 of 2 nodes enforcing", problem)

	gateway.mustFailDrill(t, weak, api.DrillFailed, api.ProblemNotVerified, "the node only enforces in user space")
	weak.mustFailDrill(t, weak, api.DrillFailed, api.ProblemNotVerified, "the node only enforces in user space")
}

func TestDrillPassesOverAStoppedNodeAndFailsWithASilentOne(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	leader, absent := r.nodes[0], r.nodes[2]

	absent.Stop(t)
	res, out := leader.drill(t)
	i := slices.IndexFunc(res.Nodes, func(n api.DrilledNode) bool { return n.Name == absent.Name })
	if out.Code != 0 || i < 0 || res.Nodes[i].State != api.DrillStopped {
		t.Errorf("with a stopped node: %+v", out)
	}

	absent.Run(t)
	r.waitJoined(t)
	absent.Kill(t)
	leader.mustFailDrill(t, absent, api.DrillSilent, api.ProblemNodeSilent, "no response from "+absent.Name)
}
