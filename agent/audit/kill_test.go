// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/session"
)

// keptTrail is a Trail that keeps the records in memory.
type keptTrail struct{ records []api.AuditRecord }

func (k *keptTrail) Add(api.AuditRecord) {}

func (k *keptTrail) AddNow(_ context.Context, r ...api.AuditRecord) error {
	k.records = append(k.records, r...)
	return nil
}

// Users cannot hide a kill by long names: its records have every session and connection, and none is too long for the trail.
func TestRecordsOfALargeKill(t *testing.T) {
	const n = 1000
	name := strings.Repeat("<", 255) // six bytes each in JSON
	kept := &keptTrail{}
	r := newTest(Config{Trail: kept,
		Sessions: sessions{ended: session.Identity{Subject: name}},
		Log:      slog.New(slog.NewTextHandler(io.Discard, nil))})
	res := api.KillResult{Destroyed: n, Verified: true}
	for range n {
		id := session.NewID()
		res.Sessions = append(res.Sessions, id)
		res.Connections = append(res.Connections, api.KilledConnection{Session: id, Subject: name, Outcome: api.OutcomeDestroyed})
	}
	if err := r.Killed(api.KillRequest{All: true}, res, api.Caller{Name: "carol"}, errors.New(strings.Repeat("x", 1<<20))); err != nil {
		t.Fatal(err)
	}
	sessions, conns := 0, 0
	for _, record := range kept.records {
		text, err := json.Marshal(record)
		if err != nil || len(text) > trail.MaxRecord {
			t.Errorf("part %d has %d bytes, %v", record.Kill.Part, len(text), err)
		}
		sessions, conns = sessions+len(record.Kill.Sessions), conns+len(record.Kill.Connections)
	}
	if sessions != n || conns != n {
		t.Errorf("%d sessions and %d connections are recorded, want %d", sessions, conns, n)
	}
}
