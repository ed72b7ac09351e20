// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// trailTimeout limits how long a kill waits for its record in the audit trail. The sessions have already ended.
const trailTimeout = 2 * time.Second

// maxPerRecord limits the sessions and the connections in one record of a kill, so that the record is shorter than trail.MaxRecord. A larger
// kill has several records.
const maxPerRecord = 25

// maxKillError is the maximum length of the error in a record, in bytes.
const maxKillError = 2048

// Killed records an administrator's kill. It returns when the record is on the disk, with an error if it is not.
func (r *Recorder) Killed(req api.KillRequest, res api.KillResult, by api.Caller, err error) error {
	attrs := []any{"by", by.Name, "request", req, "sessions", len(res.Sessions), "destroyed", res.Destroyed, "gone", res.Gone, "left", res.Left, "verified", res.Verified, "took", res.Took,
		"statements_cancelled", res.StatementsCancelled, "statements_may_run", res.StatementsMayRun}
	level := slog.LevelWarn
	if err != nil {
		level = slog.LevelError
		attrs = append(attrs, "error", err)
	}
	r.Log.Log(context.Background(), level, "kill", attrs...)
	unrecorded := r.addNow(r.killRecords(req, res, by, err))
	detail := fmt.Sprintf("sessions: %d, connections destroyed: %d, left: %d", len(res.Sessions), res.Destroyed, res.Left)
	r.Publish(api.Event{Type: api.EventKill, By: by.Name, Source: by.Source, Detail: withStatements(detail, res.Statements())})
	return unrecorded
}

// addNow returns when the records of a kill are on the disk.
func (r *Recorder) addNow(records []api.AuditRecord) error {
	for _, record := range records {
		r.Forward(record)
	}
	ctx, cancel := context.WithTimeout(context.Background(), trailTimeout)
	defer cancel()
	if err := r.Trail.AddNow(ctx, records[0]); err != nil { // alone, because a full disk may have no room for all
		return err
	}
	return r.Trail.AddNow(ctx, records[1:]...)
}

// killRecords returns at least one record.
func (r *Recorder) killRecords(req api.KillRequest, res api.KillResult, by api.Caller, killErr error) (records []api.AuditRecord) {
	sessions, conns := res.Sessions, res.Connections
	for part := 1; ; part++ {
		k := &api.AuditedKill{Selected: req.Selectors(), Part: part, Destroyed: res.Destroyed, Left: res.Left, Verified: res.Verified, Nodes: res.Nodes,
			StatementsCancelled: res.StatementsCancelled, StatementsMayRun: res.StatementsMayRun, StatementsChecked: res.StatementsChecked}
		for _, id := range sessions[:min(maxPerRecord, len(sessions))] {
			k.Sessions = append(k.Sessions, api.AuditedSession{ID: id, Subject: r.SubjectOf(id)})
		}
		k.Connections = conns[:min(maxPerRecord, len(conns))]
		sessions, conns = sessions[len(k.Sessions):], conns[len(k.Connections):]
		record := api.AuditRecord{Time: time.Now(), Node: r.Node, Action: api.AuditKill, By: by.Name, Source: by.Source, Reason: req.Reason, Kill: k}
		if killErr != nil {
			message := killErr.Error()
			record.Message = strings.ToValidUTF8(message[:min(len(message), maxKillError)], "")
		}
		if records = append(records, record); len(sessions)+len(conns) == 0 {
			return records
		}
	}
}
