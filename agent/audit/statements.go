// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// StatementsCut records the running statements of a connection that was ended while its session goes on.
func (r *Recorder) StatementsCut(c *session.Connection, s session.Statements) {
	r.Log.Log(context.Background(), statementsLevel(s), "connection ended during a statement", "session", c.Session(),
		"service", c.Service, "connection", c.ID, "statements_cancelled", s.Cancelled, "statements_may_run", s.MayRun)
	r.Metrics.Statements(s)
	if s.Cancelled > 0 { // StatementChanged records the others
		r.add(r.userOf(c.Session()).record(api.AuditRecord{Action: api.AuditStatement, Session: c.Session(),
			Service: c.Service, Account: accountsOf(c), Reason: string(statements.Stopped), StatementsCancelled: s.Cancelled,
			Message: fmt.Sprintf("connection %d: closed by the agent (%s)", c.ID, c.Cause())}))
	}
}

// StatementChanged is statements.Config.Changed.
func (r *Recorder) StatementChanged(e statements.Entry, change statements.Change) {
	a := api.AuditRecord{Action: api.AuditStatement, Session: e.Session, Service: e.Service, Account: e.Account,
		Reason: string(change), Message: fmt.Sprint("connection ", e.Connection)}
	if e.ServerID != 0 {
		a.Message += fmt.Sprintf(", server ID %d", e.ServerID)
	}

	switch change {
	case statements.Listed, statements.Expired:
		a.StatementsMayRun = e.Count
		a.Message += ": " + e.Why
	case statements.NotVisible:
		a.Message += ": " + e.Why
	case statements.Cleared:
		a.By = e.ClearedBy.Name
		a.Source = e.ClearedBy.Source
		a.Message += ": " + e.Why
	case statements.Ended:
		a.Message += ": it finished without a confirmed cancellation and may have committed"
	case statements.Stopped:
		a.StatementsCancelled = e.Count
	}

	r.Log.Info("list of statements changed", "session", e.Session, "service", e.Service, "connection", e.Connection,
		"change", change)
	r.add(namesOf(&e.Owner.Identity).record(a))
}

// statementsLevel makes a log line a warning if statements may still run.
func statementsLevel(s session.Statements) slog.Level {
	if s.MayRun > 0 {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// withStatements adds the statements, if there were any, to a text for people.
func withStatements(detail string, s api.StatementSummary) string {
	if text := s.String(); text != "" {
		return detail + "; " + text
	}
	return detail
}
