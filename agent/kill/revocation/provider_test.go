// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

// A session ends when its provider's last answer is too old, but only if that provider is asked at all.
func TestOverdue(t *testing.T) {
	clock := hostclock.Clock{}
	base := replication.NewTimebase(session.Origin{Node: "here", Boot: 1}, clock)
	table, err := session.NewTable(session.TableConfig{Clock: clock, Timebase: base})
	if err != nil {
		t.Fatal(err)
	}
	orders := fakekill.Executor(kill.Config{Table: table, Clock: clock})
	r := New(Config{Table: table, Clock: clock, Orders: orders, HasTokens: func(session.ID) bool { return false },
		Providers: func() Providers { return fakekill.Providers{"https://idp": time.Minute, "https://other": 0} }})
	at := session.OriginTime(clock.Boot().Add(-61 * time.Second))
	for i, s := range []session.Session{
		{Identity: session.Identity{Issuer: "https://idp", Subject: "asked about"}, Validated: 1, Born: at},
		{Identity: session.Identity{Issuer: "https://idp", Subject: "just asked about"}, Validated: 1},
		{Identity: session.Identity{Issuer: "https://idp", Subject: "not asked about"}, Born: at},
		{Identity: session.Identity{Issuer: "https://other", Subject: "of another provider"}, Validated: 1, Born: at},
	} {
		s.Key = session.Key{byte(i + 1)}
		if _, err := table.Create(s, time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	if list := r.overdue(clock.Boot(), limits{}); len(list) != 0 {
		t.Errorf("the node that asks still has time: %v", list)
	}
	tightened := limits{}
	r.overdue(clock.Boot(), tightened)
	for place := range tightened {
		tightened[place] = limit{timeout: 24 * time.Hour}
	}
	if list := r.overdue(clock.Boot().Add(3*time.Second), tightened); len(list) != 0 {
		t.Errorf("a shorter limit ends sessions before their node could ask the provider: %v", list)
	}
	list := r.overdue(clock.Boot().Add(3*time.Second), limits{})
	if len(list) != 1 || list[0].Identity.Subject != "asked about" {
		t.Errorf("overdue: %v", list)
	}
}
