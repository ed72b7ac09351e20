// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	good := KilledNode{Name: "n1", State: KillAcknowledged, Verified: true}
	with := func(other KilledNode) KillResult {
		other.Name = "n2"
		return KillResult{Verified: true, Nodes: []KilledNode{good, other}}
	}
	locked := with(KilledNode{State: KillAcknowledged, Verified: true, Outdated: true})
	locked.Lock = &Lock{}

	for _, c := range []struct {
		res  KillResult
		want string // over, failed, and each kind@node
	}{
		{KillResult{Verified: true}, "true false"},
		{with(KilledNode{State: KillPassed}), "true false"},
		{with(KilledNode{State: KillPassed, StatementsUnseen: true}), "true false statements-unseen@n2"},
		{KillResult{}, "false true not-verified@"},
		{KillResult{Nodes: []KilledNode{good}}, "false true not-verified@"},
		{KillResult{Verified: true, Failure: "the gate"}, "false true not-verified@"},
		{KillResult{Left: 1, StatementsMayRun: 1}, "false true connection-left@ statement-may-run@"},
		{KillResult{Verified: true, Unstored: "full"}, "false true not-stored@"},
		{KillResult{Verified: true, StatementsMayRun: 1, Nodes: []KilledNode{{Name: "n2", State: KillSilent}}},
			"false true statement-may-run@ node-silent@n2"},
		{with(KilledNode{State: KillAcknowledged, Left: 1}), "false true connection-left@n2"},
		{with(KilledNode{State: KillUnconfirmed, Verified: true}), "false true not-verified@n2"},
		{with(KilledNode{State: KillUnstored}), "false true not-stored@n2"},
		{with(KilledNode{State: KillUnsupported}), "false true node-outdated@n2"},
		{with(KilledNode{State: "of a later release", Verified: true}), "false true not-verified@n2"},
		{locked, "false true node-outdated@n2"},
		{with(locked.Nodes[1]), "true false no-password@n2"},
		{with(KilledNode{State: KillSent}), "false true not-awaited@n2"},
		{KillResult{Verified: true, Unrecorded: "full", RemovedMayServe: []string{"n3"}},
			"true false removed-node-may-serve@n3 not-recorded@"},
	} {
		v := Judge(KillRequest{}, c.res)
		got := fmt.Sprint(v.Over, v.Failed())
		for _, p := range v.Problems {
			got += fmt.Sprintf(" %s@%s", p.Kind, p.Node)
			if p.Hint == "" || !strings.Contains(p.Text, p.Node) {
				t.Errorf("the problem lacks a hint or its node: %+v", p)
			}
		}
		if got != c.want || c.res.Totals().Verified != v.Over {
			t.Errorf("%+v:\ngot %s, want %s", c.res, got, c.want)
		}

		if user := v.ForUser(); user.Failed() != v.Failed() || strings.Contains(fmt.Sprint(user), "n2") {
			t.Errorf("%s: a user gets %+v", got, user)
		}
	}
}

func TestAProblemOfALaterReleaseFollowsOver(t *testing.T) {
	for _, over := range []bool{true, false} {
		v := Verdict{Over: over, Problems: []OrderProblem{{Kind: "new", Text: "something"}}}
		if v.Failed() == over || v.String() != "something" {
			t.Errorf("over %t: failed %t, text %q", over, v.Failed(), v)
		}
	}
}

func TestAFailedLockAdvisesTheSameLock(t *testing.T) {
	silent := KillResult{Verified: true, Nodes: []KilledNode{{Name: "n2", State: KillSilent}}}

	for req, want := range map[KillRequest]string{
		{Subject: "alice", Reason: "a; b"}:                       `curfew lock --subject alice --reason "a; b"`,
		{Group: "dba", Reason: "x", LockFor: Seconds(time.Hour)}: "curfew lock --group dba --for 1h0m0s --reason x",
		{Session: "4n6q2x", Reason: "x"}:                         "curfew kill --lock 4n6q2x --reason x",
		{Subject: "alice"}:                                       "curfew kill --lock --subject alice",
	} {
		req.Lock = true
		hint := Judge(req, silent).Problems[0].Hint
		if !strings.Contains(hint, "run this on that node: "+want+"; ") || !strings.HasSuffix(hint, req.LocalCommand()) {
			t.Errorf("%+v: %s", req, hint)
		}
	}
}

func TestAFailedLockBySessionAdvisesCommandsForThePerson(t *testing.T) {
	res := KillResult{Verified: true, Nodes: []KilledNode{{Name: "n2", State: KillSilent}},
		Lock: &Lock{Users: []LockedUser{{Subject: "00u1", UserName: "alice"}}}}

	hint := Judge(KillRequest{Session: "4n6q2x", Lock: true, Reason: "x"}, res).Problems[0].Hint
	if !strings.Contains(hint, ": curfew lock --subject 00u1 --reason x; ") ||
		!strings.HasSuffix(hint, ": curfew kill --local --subject 00u1 --reason x") {
		t.Error(hint)
	}
}

func TestOnlyWhatARetryCanCureNeedsOne(t *testing.T) {
	alice := KillRequest{Subject: "alice"}
	for name, c := range map[string]struct {
		res   KillResult
		retry bool
	}{
		"removed node":    {KillResult{Verified: true, RemovedMayServe: []string{"n3"}}, false},
		"created session": {KillResult{Verified: true, Created: []CreatedSession{{}}}, false},
		"lost process":    {KillResult{Verified: true, Processes: ProcessCounts{Lost: 1}}, false},
		"silent node":     {KillResult{Verified: true, Created: []CreatedSession{{}}, Nodes: []KilledNode{{State: KillSilent}}}, true},
	} {
		if v := Judge(alice, c.res); v.Over || !v.Failed() || v.NeedsRetry() != c.retry {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestAHintSaysWhoIsBehindAnOpaqueSubject(t *testing.T) {
	res := KillResult{Verified: true, Nodes: []KilledNode{{Name: "db2", State: KillSilent}},
		People: []KilledPerson{{Issuer: "idp", Subject: "00u1", Email: "alice@example.com"}}}
	locked := res
	locked.Lock = &Lock{Users: []LockedUser{{Issuer: "idp", Subject: "00u1"}}}

	for _, v := range []Verdict{
		Judge(KillRequest{Issuer: "idp", Subject: "00u1"}, res),
		Judge(KillRequest{Session: "4n6q2x", Lock: true}, locked),
	} {
		hint := v.Problems[0].Hint
		if !strings.HasPrefix(hint, "00u1 signed in as alice@example.com; ") || !strings.HasSuffix(hint, "--local --subject 00u1") {
			t.Errorf("hint: %s", hint)
		}
	}
}
