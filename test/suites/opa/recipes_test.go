// SPDX-License-Identifier: Apache-2.0

//go:build linux

package opa_test

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func (w *world) open(t *testing.T, name string) *tls.Conn {
	t.Helper()
	_, user := w.agent.CreateSession(t, name, time.Hour)
	return w.agent.Connect(t, user, "slow")
}

// awaitEnd uses a connection until it ends. It returns when it sent the last request that got an answer.
func awaitEnd(t *testing.T, c *tls.Conn) (last time.Time) {
	t.Helper()
	kit.Eventually(t, "the end of the connection", func() bool {
		sent := time.Now()
		if probe.IsCut(t, c) {
			return true
		}
		last = sent
		return false
	})
	return last
}

func TestAccessForATime(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kit.ManualBlocks(t, "docs/guides/who-may-connect.md", "Set an expiration in the engine", "rego")[0], time.Second)
	approve := func(name string, until time.Time) {
		w.engine.Put(t, "tickets/"+name, fmt.Sprintf(`{"until": %q}`, until.Format(time.RFC3339Nano)))
	}

	_, hers := w.agent.CreateSession(t, "alice", time.Hour)
	_, his := w.agent.CreateSession(t, "bob", time.Hour)

	// Each ticket begins just before its connection. His first one ends before hers.
	const length = 10 * time.Second
	approve("bob", time.Now().Add(length))
	bob := w.agent.Connect(t, his, "slow")
	approve("bob", time.Now().Add(time.Hour))

	end := time.Now().Add(length)
	approve("alice", end)
	alice := w.agent.Connect(t, hers, "slow")

	if last := awaitEnd(t, alice); last.Sub(end) > 50*time.Millisecond || time.Now().Before(end) {
		t.Errorf("from the ticket's end: the last answer at %v, the end at %v", last.Sub(end), time.Since(end))
	}
	if err := probe.Echo(bob); err != nil {
		t.Errorf("with a later time: %v", err)
	}

	w.engine.Put(t, "tickets", "{}")
	awaitEnd(t, bob)
	w.decision(t, w.line(t, "policy no longer allows a connection", "no approved ticket"), `"allow":false`)
}

func TestOnCall(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kit.ManualBlocks(t, "docs/guides/who-may-connect.md", "Use a policy engine", "rego")[0], time.Second)
	w.engine.Put(t, "oncall", `["alice", "bob"]`)
	alice := w.open(t, "alice")
	bob := w.open(t, "bob")

	w.engine.Put(t, "oncall", `["bob"]`)
	awaitEnd(t, alice)

	w.engine.Stop()
	kit.Eventually(t, "the problem in the status", func() bool {
		return strings.Contains(w.agent.Curfew(t, "status").Stdout, "policy engine of slow")
	})
	if err := probe.Echo(bob); err != nil {
		t.Errorf("during the outage: %v", err)
	}
}
