// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A process that does not answer cannot say what runs. But only a database has statements.
func TestSilentProcessMayRunStatementsOnlyAtDatabases(t *testing.T) {
	followed := activity{State: session.ActivityState{Followed: true}}
	for name, c := range map[string]struct {
		connection
		running int
	}{
		"SSH":                            {connection{Service: "shell", Activity: followed}, 0},
		"passthrough":                    {connection{Service: "db", Database: true}, 1},
		"a database that a reload drops": {connection{Service: "gone", Database: true, Activity: followed}, 1},
	} {
		c.Cancels = true
		e := &ending{standIn: newStandIn(&relay{}, &c.connection)}
		e.note(activity{State: c.Activity.State})
		if got := e.silence().Running; got != c.running {
			t.Errorf("%s: %d statements may run, want %d", name, got, c.running)
		}
	}
}

// The new process registers the connections that the old one was still opening, and so writes their logins to the ledger.
func TestStandInKeepsTheLoginBehindAConnector(t *testing.T) {
	c := session.NewConnection(session.ID{1})
	c.Login = session.ConnectorLogin{Instance: "instance", Label: "label"}

	if got := newStandIn(nil, new(describe(c))).record.Login; got != c.Login {
		t.Errorf("%+v", got)
	}
}
