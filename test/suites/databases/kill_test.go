// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	killReason = "laptop stolen"
	exitLeft   = 3 // the exit code of a kill if something may be left
)

// killDuringWrite kills the client's session at an agent while a write waits. It checks that the client reads the
// reason, and that the kill and its records tell the truth: either the write was cancelled, or it commits.
func killDuringWrite(t *testing.T, c *client, at *agent) (api.KillResult, harness.Result) {
	t.Helper()
	return killDuringWriteAfter(t, c, at, func() {})
}

// killDuringWriteAfter is killDuringWrite with an event between the beginning of the write and the kill.
func killDuringWriteAfter(t *testing.T, c *client, at *agent, event func()) (api.KillResult, harness.Result) {
	t.Helper()
	cancelled, mayRun := 1, 0
	if c.service.noCancelAs {
		cancelled, mayRun = 0, 1
	}
	release := c.blockWrites(t)
	p := c.beginWrite(t)
	event()
	c.coolCache(t) // for the account of cancel_as
	kill, res := at.KillJSON(t, c.session, "--reason", killReason, "--wait", harness.Timeout.String())
	release(mayRun)
	if !strings.Contains(p.finish(t), killReason) {
		t.Error("the client does not print the reason")
	}
	want := fmt.Sprintf("statements: %d canceled, %d may still be running", cancelled, mayRun)
	if got := kill.Statements().String(); got != want {
		t.Fatalf("the kill reports %q, want %q", got, want)
	}
	for _, action := range []string{api.AuditKill, api.AuditEnd} {
		harness.Eventually(t, "the statements in the record of the "+action, func() error {
			if out := at.MustCurfew(t, "audit", "--action", action, "--session", c.session).Stdout; !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	return kill, res
}

func testKill(t *testing.T, c *client) {
	if c.way == direct {
		testWriteCommitsWithoutCancel(t, c)
		return
	}
	if kill, res := killDuringWrite(t, c, c.agent); res.Code != 0 || kill.Destroyed != 1 || !kill.Verified {
		t.Errorf("kill: %+v", res)
	}
}

// testWriteCommitsWithoutCancel shows that the other cells would notice a missing cancel.
func testWriteCommitsWithoutCancel(t *testing.T, c *client) {
	release := c.blockWrites(t)
	p := c.beginWrite(t)
	if c.protocol != "redis" { // for Redis, the end of the connection is the cancel
		harness.Signal(t, p.Process.Process.Pid, syscall.SIGKILL)
		p.finish(t)
	}
	release(1)
}

func testKillWithoutCancelAs(t *testing.T, f *fixture) {
	a := f.startAgent(t, harness.Config{}, noCancelAsService)
	_, res := killDuringWrite(t, a.newClient(t, cell{ownPort, noCancelAsService}), a)
	if res.Code != exitLeft || !strings.Contains(res.Stdout, "cancel_as") {
		t.Errorf("kill: %+v", res)
	}
}

// testKillBehindABalancer has an upstream whose close only answers the agent's own.
func testKillBehindABalancer(t *testing.T, f *fixture) {
	s := noCancelAsService
	s.upstream = peers.Balancer(t, f.db.Addr)

	a := f.startAgent(t, harness.Config{}, s)
	killDuringWrite(t, a.newClient(t, cell{ownPort, s}), a)
}

func testKillInUserSpace(t *testing.T, f *fixture) {
	a := f.startAgent(t, harness.Config{Extra: "enforcement: userspace"}, plainService)
	if kill, res := killDuringWrite(t, a.newClient(t, cell{ownPort, plainService}), a); kill.Destroyed != 1 {
		t.Errorf("kill: %+v", res)
	}
}

func testKillFromAnotherNode(t *testing.T, f *fixture) {
	var cluster harness.Cluster
	node := func(args ...string) *agent {
		config := harness.Config{Extra: fmt.Sprintf("cluster: {listen: %q}", freeAddr(t)), Args: args}
		a := f.startAgent(t, config, plainService, noCancelAsService)
		cluster.Nodes = append(cluster.Nodes, &harness.Node{Agent: a.Agent})
		return a
	}
	here := node()
	there := node("--join", cluster.Token(t))
	cluster.WaitJoined(t, cluster.Nodes...)
	for s, code := range map[service]int{plainService: 0, noCancelAsService: exitLeft} {
		t.Run(s.name, func(t *testing.T) {
			c := there.newClient(t, cell{ownPort, s})
			harness.Eventually(t, "the session to reach the other node", func() error {
				_, err := here.Control.Session(t.Context(), c.session)
				return err
			})
			kill, res := killDuringWrite(t, c, here)
			if res.Code != code || len(kill.Nodes) != 2 || kill.Nodes[1].StatementsCancelled+kill.Nodes[1].StatementsMayRun != 1 {
				t.Errorf("kill: %+v", res)
			}
		})
	}
}

// testKillAfterACrash has a client that dies during a write. That is cancelled, or else a later kill reports it.
func testKillAfterACrash(t *testing.T, f *fixture) {
	services := f.services[:2:2]
	if f.protocol == "mysql" {
		services = append(services, noCancelAsService)
	}
	a := f.startAgent(t, harness.Config{}, services...)
	for _, s := range services {
		c, release := a.newClient(t, cell{ownPort, s}), f.blockWrites(t)
		harness.Signal(t, c.beginWrite(t).Process.Process.Pid, syscall.SIGKILL)
		if !s.noCancelAs {
			f.waitNoWriter(t)
			release(0)
			continue
		}
		harness.WaitText(t, "add cancel_as", a.Log)
		if kill, res := a.KillJSON(t, c.session); res.Code != exitLeft || kill.StatementsMayRun != 1 {
			t.Errorf("kill: %+v", res)
		}
		release(1)
	}
}

// beginStubbornWrite begins a write that answers each cancel with a notice, and goes on. Call blockWrites before.
func (c *client) beginStubbornWrite(t *testing.T) {
	t.Helper()
	// The server signals both the process and its group. The second signal can arrive in the inner handler.
	retried := func(sql string) string {
		return "LOOP BEGIN " + sql + " EXCEPTION WHEN query_canceled THEN RAISE NOTICE 'again'; END; END LOOP;"
	}
	c.open(t, "DO $$ BEGIN "+retried(retried(sqlWrite+"; RETURN;"))+" END $$")
	c.waitAnswer(t, c.writers+" AND wait_event_type = 'Lock' AND now() - query_start > '0.1s'", "blocked_clients:1")
}

// testKillOfAStubbornStatement has a server that reacts to the cancel, but does not show the statement's end.
func testKillOfAStubbornStatement(t *testing.T, f *fixture) {
	c, release := f.newClient(t, cell{ownPort, plainService}), f.blockWrites(t)
	c.beginStubbornWrite(t)
	if kill, res := c.agent.KillJSON(t, c.session); res.Code != exitLeft || kill.StatementsMayRun != 1 {
		t.Errorf("kill: %+v", res)
	}

	f.ask(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'DO %'")
	f.waitNoWriter(t)
	release(0)
}
