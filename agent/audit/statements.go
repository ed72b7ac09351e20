// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"log/slog"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// StatementsCut logs and counts the running statements of a connection that was ended while its session goes on.
func (r *Recorder) StatementsCut(c *session.Connection, s session.Statements) {
	r.Log.Log(context.Background(), statementsLevel(s), "connection ended during a statement", "session", c.Session(),
		"service", c.Service, "connection", c.ID, "statements_cancelled", s.Cancelled, "statements_may_run", s.MayRun)
	r.Metrics.Statements(s)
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
