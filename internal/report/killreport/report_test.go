// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

var alice = api.KillRequest{Subject: "alice"}

// onThreeNodes returns a kill that has ended a connection on each node, and a statement on two.
func onThreeNodes() api.KillResult {
	res := api.KillResult{Sessions: []session.ID{{1}}, Destroyed: 1, Verified: true, StatementsChecked: true}
	res.Nodes = []api.KilledNode{res.AsNode("a"), res.AsNode("b"), res.AsNode("c")}
	res.Nodes[1].StatementsCancelled = 1
	res.Nodes[2].StatementsCancelled = 1
	res.Nodes[2].Acknowledged = api.Seconds(185 * time.Millisecond)
	return res
}

const ended = "1 session, 3 connections, and 2 statements ended on 3 nodes in 185 ms"

func TestOnlyAPersonsWholeAccessIsOver(t *testing.T) {
	const over = "Access terminated: " + ended + "."
	const others = ended + ". Sessions that don't match aren't affected."

	for req, want := range map[api.KillRequest]string{
		alice:                                    over,
		{Issuer: "idp", Subject: "alice"}:        over,
		{Session: "aaaa", Lock: true}:            over,
		{All: true}:                              over,
		{Session: "aaaa"}:                        ended + ". The user's other sessions aren't affected.",
		{Session: "aaaa", Subject: "alice"}:      ended + ". The user's other sessions aren't affected.",
		{Subject: "alice", Service: "db"}:        others,
		{Subject: "alice", Where: "true"}:        others,
		{Group: "dba"}:                           others,
		{Node: "b"}:                              others,
		{Subject: "alice", SpareProcesses: true}: ended + ". Jobs on SSH hosts keep running.",
		{Connection: 7}:                          ended + ". The session is still live.",
	} {
		got := Kill{Request: req, Result: onThreeNodes()}.Report()
		if got.Verdict != want || got.Level != Good || len(got.Details)+len(got.Warnings)+len(got.Hints) > 0 {
			t.Errorf("%+v:\n got %+v\nwant %s", req, got, want)
		}
	}
}

func TestVerdictsOnKills(t *testing.T) {
	const repeat = "curfew kill --subject alice"
	silent := api.KilledNode{Name: "c", State: api.KillSilent}

	for _, c := range []struct {
		name   string
		change func(*Kill)
		level  Level
		want   string
	}{
		{"warnings", func(k *Kill) {
			k.Result.Unrecorded = "disk full"
			k.Result.ComeBack = []api.ComeBack{{Name: "alice", Subject: "alice", Why: api.ComeBackUnchecked}}
			k.Result.Survivors.Unmarked = []api.UnmarkedProcesses{{Service: "ssh"}}
		}, Warn, "Access terminated: " + ended + ", with 3 warnings."},

		{"a removed node", func(k *Kill) { k.Result.RemovedMayServe = []string{"d"} },
			Bad, "Access may not be fully terminated: a removed node may still be serving users; plus 1 warning. " +
				"Stop its agent or shut down its host, then run: curfew cluster confirm-stopped NODE"},

		{"a repeat, and a created session", func(k *Kill) {
			k.Result = api.KillResult{AllClear: true, Created: make([]api.CreatedSession, 1)}
		}, Bad, "Access may not be fully terminated: a session created by or for the user is still live; plus 1 warning. " +
			"Kill that session too, by its ID."},

		{"a power cut", func(k *Kill) { k.Result.StatementsUnknownOn = []string{"b"} },
			Warn, "Access terminated: " + ended + ", with 1 warning. However, some statements or processes may still be running."},

		{"a statement in a repeat", func(k *Kill) {
			k.Result = api.KillResult{Verified: true, StatementsMayRun: 1, Running: []api.RunningStatement{{Connection: 7}}}
		}, Bad, "Access may not be fully terminated: 1 statement may still be running. Stop it on the database server, " +
			"then run the kill again; if it's gone from the server but still reported, first run: " +
			"curfew clear-statement 7 --reason TEXT"},

		{"what cannot be seen is no warning", func(k *Kill) { k.Result.TCPServices = []string{"mongo"} },
			Good, "Access terminated: " + ended + "."},

		{"a statement", func(k *Kill) { k.Result.Nodes[1].StatementsMayRun = 1 }, Bad,
			"Access may not be fully terminated: 1 statement may still be running on b. " +
				"Stop it on the database server, then run the kill again: " + repeat},

		{"several statements", func(k *Kill) { k.Result.Nodes[1].StatementsMayRun = 2 }, Bad,
			"Access may not be fully terminated: 2 statements may still be running on b. " +
				"Stop them on the database server, then run the kill again: " + repeat},

		{"a statement and another failure", func(k *Kill) {
			k.Result.Nodes[1].StatementsMayRun = 1
			k.Result.Nodes[2] = silent
		}, Bad, "Access may not be fully terminated: 1 statement may still be running on b; no response from c. " +
			"Stop the statement on the database server, then run the kill again: " + repeat},

		{"a statement, without a command line", func(k *Kill) {
			k.Result.Nodes[1].StatementsMayRun = 1
			k.Request = api.KillRequest{Session: "aaaa"}
			k.Repeat = ""
		}, Bad, "The kill is incomplete: 1 statement may still be running on b. " +
			"Stop it on the database server, then run the kill again."},

		{"a silent node and a warning", func(k *Kill) {
			k.Result.Nodes[2] = silent
			k.Result.Unrecorded = "disk full"
		}, Bad, "Access may not be fully terminated: no response from c; plus 1 warning. " +
			"The node will terminate the sessions when it recovers, or at their deadlines at the latest; " +
			"to terminate them now, run this on that node: curfew kill --local --subject alice"},

		{"no wait", func(k *Kill) { k.Result.Nodes = []api.KilledNode{k.Result.Nodes[0], {Name: "b", State: api.KillSent}} },
			Bad, "Access may not be fully terminated: the kill took effect here, but may not have on b. " +
				"Omit --no-wait to wait for all nodes."},

		{"without the agent", func(k *Kill) {
			k.Local = true
			k.Result.Nodes = nil
		}, Warn, "1 session and 1 connection ended on this host in 1 ms. Access may continue elsewhere, and statements may " +
			"still be running. Once an agent responds, run a normal kill: " + repeat},

		{"a dry run", func(k *Kill) {
			k.Result = api.KillResult{DryRun: true, Sessions: k.Result.Sessions, Connections: make([]api.KilledConnection, 2),
				Processes: api.ProcessCounts{Ended: 3}}
		}, Good, "Dry run: this would terminate 1 session with all connections (2 on this node) and 3 processes. " +
			"Nothing was terminated."},

		{"a repeat", func(k *Kill) { k.Result = api.KillResult{AllClear: true} }, Good,
			"Access terminated: no live sessions or running statements. " +
				"A statement that finished on its own may have committed."},

		{"an unknown name", func(k *Kill) { k.Result = api.KillResult{Unmatched: true} }, Bad,
			"No live session matches. Check the spelling of the name."},

		{"a lock on an unknown name", func(k *Kill) {
			k.Request.Lock = true
			k.Result = api.KillResult{Unmatched: true, Lock: &api.Lock{Subject: "alcie"}, Near: []string{"alice"}}
		}, Bad, "The lock was created, but it didn't match anyone. Did you mean: alice"},

		{"a user who isn't on the service", func(k *Kill) {
			k.Request.Service = "db"
			k.Result = api.KillResult{Unmatched: true}
		}, Bad, "No live session matches. A kill by service, node, or expression has to match a live session."},

		{"a lock without room", func(k *Kill) {
			k.Request.Lock = true
			k.Result.NotLocked = "soar already has 10000 locks"
		}, Bad, "Access may not be fully terminated: the lock wasn't created, because soar already has 10000 locks. " +
			"Users can sign in again, so have another administrator create the lock, " +
			"or lift locks that are no longer needed; see: curfew locks"},
	} {
		k := Kill{Request: alice, Result: onThreeNodes(), Repeat: repeat}
		c.change(&k)

		if got := k.Report(); got.Verdict != c.want || got.Level != c.level {
			t.Errorf("%s:\n got %s: %s\nwant %s: %s", c.name, got.Level, got.Verdict, c.level, c.want)
		}
	}
}

func TestASilentNodeHidesNoSlip(t *testing.T) {
	res := api.KillResult{Near: []string{"alice"}, Nodes: []api.KilledNode{{Name: "c", State: api.KillSilent}}}

	r := Kill{Request: api.KillRequest{Subject: "alcie"}, Result: res}.Report()
	if r.Level != Bad || !slices.Equal(r.Warnings, []string{"no known user has this name; did you mean: alice"}) {
		t.Errorf("got %+v", r)
	}
}

func TestOnlyTheGrantsOfAKilledPersonOpenNothing(t *testing.T) {
	res := onThreeNodes()
	res.Grants = []api.Grant{{User: session.Identity{Subject: "alice"}}, {User: session.Identity{Subject: "bob"}, By: "alice"}}

	for req, want := range map[api.KillRequest]int{alice: 1, {Session: "aaaa"}: 0, {All: true}: 2} {
		warnings := Kill{Request: req, Result: res}.Report().Warnings
		if strings.Count(strings.Join(warnings, "\n"), "can't use it") != want {
			t.Errorf("%+v: %q", req, warnings)
		}
	}

	res.RemovedMayServe = []string{"d"}
	if r := (Kill{Request: alice, Result: res}).Report(); strings.Contains(r.Warnings[0], "can't use it") {
		t.Errorf("a removed node still admits her: %q", r.Warnings)
	}
}

func TestEachOfManyFailuresIsNamedOnce(t *testing.T) {
	res := api.KillResult{Verified: true}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		res.Nodes = append(res.Nodes,
			api.KilledNode{Name: name, State: api.KillAcknowledged, Verified: true, StatementsMayRun: 1})
	}
	res.Nodes = append(res.Nodes, api.KilledNode{Name: "f", State: api.KillSilent})

	r := Kill{Request: alice, Result: res}.Report()
	all := strings.Join(slices.Concat(r.Details, r.Hints, []string{r.Verdict}), "\n")
	for _, want := range []string{"running on a", "running on c", "running on e", "no response from f", "kill --local",
		"3 more failures"} {
		if strings.Count(all, want) != 1 {
			t.Errorf("want %q once in:\n%s", want, all)
		}
	}
}

func TestOneLineHasAllThatCurfewCannotSee(t *testing.T) {
	res := onThreeNodes()
	res.TCPServices = []string{"mongo"}
	res.Untracked = []string{"box"}
	res.Kubernetes = []string{"kube"}
	res.Nodes[0].StatementsChecked = false

	const want = "not visible to Curfew and may still be running: operations started in mongo; statements on a; " +
		"processes started through box; pods and tokens created through kube; see docs/reference/kill-results.md#work-curfew-cant-see"
	if got := (Kill{Request: alice, Result: res}).Report().Unseen; got != want {
		t.Errorf("got %q", got)
	}
}

func TestARevocationSaysThatAnotherGrantStays(t *testing.T) {
	grant := api.Grant{ID: "g1", Name: "prod", User: session.Identity{Subject: "alice"}, By: "bob", Left: api.Seconds(time.Hour)}
	res := api.RevokeResult{Grant: grant, Requests: 2, Remaining: []api.Grant{grant}, Result: api.KillResult{Verified: true}}

	r := OfRevocation(res, "")
	const want = "Revoked alice's prod grant: 2 web requests ended in 1 ms, with 1 warning. " +
		"However, another grant still allows access."
	const warning = "alice keeps the grant prod from bob for 60 more minutes; to revoke it, run: curfew revoke g1"
	if r.Verdict != want || !slices.Equal(r.Warnings, []string{warning}) {
		t.Errorf("got %+v", r)
	}
}
