// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/test/kit/fakeagent"
)

// A process that does not answer cannot say what runs. But only a database has statements.
func TestSilentProcessMayRunStatementsOnlyAtDatabases(t *testing.T) {
	upstream := proxy.Upstream{Address: "127.0.0.1:1"}
	p, err := proxy.New(proxy.Config{Agent: new(fakeagent.Agent), Sessions: new(session.Table), Services: []proxy.Service{
		{Name: "shell", Protocol: proxy.ProtocolSSH, Upstream: upstream},
		{Name: "db", Protocol: proxy.ProtocolPostgres, Upstream: upstream},
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	old := &relay{owner: &Switch{proxy: p}}

	followed := activity{State: session.ActivityState{Followed: true}}
	for name, c := range map[string]struct {
		connection
		running int
	}{
		"SSH":                            {connection{Service: "shell", Activity: followed}, 0},
		"passthrough":                    {connection{Service: "db", Database: true}, 1},
		"a database of an old release":   {connection{Service: "db", Activity: followed}, 1},
		"a database that a reload drops": {connection{Service: "gone", Database: true, Activity: followed}, 1},
	} {
		c.Cancels = true
		e := &ending{standIn: newStandIn(old, &c.connection)}
		e.note(activity{State: c.Activity.State})
		if got := e.silence().Running; got != c.running {
			t.Errorf("%s: %d statements may run, want %d", name, got, c.running)
		}
	}
}
