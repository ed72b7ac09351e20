// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"log/slog"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

type stillClock struct{}

func (stillClock) Boot() session.Instant   { return session.Instant(time.Hour) }
func (stillClock) Coarse() session.Instant { return session.Instant(time.Hour) }
func (stillClock) Wall() time.Time         { return time.Date(2030, 3, 12, 10, 0, 0, 0, time.UTC) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cutOneConnection returns a finished reload. Nothing else refers to the table or the connection.
func cutOneConnection(t *testing.T) (*Reload, weak.Pointer[session.Connection]) {
	table, err := session.NewTable(session.TableConfig{Clock: stillClock{}})
	must(t, err)
	s, err := table.Create(session.Session{Key: session.Key{1}, Identity: session.Identity{Issuer: "corp", Subject: "alice"}},
		time.Hour)
	must(t, err)

	c := session.NewConnection(s.ID)
	c.Service = "removed"
	_, _, err = table.Attach(c)
	must(t, err)

	a := authz.NewAuthorizer(authz.AuthorizerConfig{Table: table, Clock: stillClock{}, Log: slog.New(slog.DiscardHandler),
		Agent: agent{}})
	use, err := a.Prepare(authz.Policy{})
	must(t, err)
	use()

	r := Begin(Config{Table: table, Authorizer: a, Record: func(string) {}})
	r.Review(t.Context())
	r.Wait()
	return r, weak.Make(c)
}

func TestFinishedReloadKeepsOnlyItsReport(t *testing.T) {
	r, conn := cutOneConnection(t)

	for deadline := time.Now().Add(kit.Patience); conn.Value() != nil; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatal("the reload keeps the connection in memory")
		}
	}
	if cuts := r.Cuts(); cuts.Connections != 1 {
		t.Errorf("the report: %+v", cuts)
	}
}

// agent knows every connector, and notes the ends of connections.
type agent struct{ authz.NoAgent }

func (agent) Labels(name string) (map[string]string, bool) {
	return map[string]string{"host": name}, true
}
func (agent) SetDeadline(c *session.Connection, end session.ConnectionEnd) { c.SetEnd(end) }
