// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

// In simulated time, a busy machine cannot use up endsBudget.
func TestEndsOfAllMembers(t *testing.T) { synctest.Test(t, testEndsOfAllMembers) }

func testEndsOfAllMembers(t *testing.T) {
	now := time.Date(2030, 1, 1, 9, 0, 0, 0, time.UTC)
	shell := offered("ssh", "ssh", "localhost:22", `now.getHours() < (node.name == "a" ? 12 : 13)`, true)
	db := offered("db", "postgres", "10.0.0.1:5432", `now.getHours() < 18`, false)
	db.AccountRules = []authz.AccountRule{{Name: "owner", Allow: `now - identity.auth_time < duration("2h")`},
		{Name: "reader", Allow: `now.getHours() < 19`}, {Name: "other", Allow: "false"},
		{Name: "root", Allow: `now - identity.auth_time < duration("5m")`}}
	c := newCatalog([]Member{
		member("a", shell, offered("ticket", "tcp", "x:1", "true", false), offered("night", "tcp", "x:2", "false", false)),
		member("c", offered("prod", "tcp", "x:4", `now - identity.auth_time < duration("1h")`, false)),
		member("b", shell, db, offered("late", "tcp", "x:3", `now.getHours() < 23`, false))}, nil)

	q := EndsQuery{Session: session.Session{Identity: session.Identity{AuthTime: now.Add(-time.Hour)}},
		Now: now, Limit: now.Add(12 * time.Hour),
		Engine: func(_ session.Session, service string) time.Time {
			return map[string]time.Time{"ticket": now.Add(2 * time.Hour)}[service]
		}}
	for service, want := range map[string]string{
		"":      "db/root 0 true, prod/ 0 true, db/owner 1 true, ticket/ 2 false, ssh.a/ 3 false, ssh.b/ 4 false, db/ 9 false",
		"ssh":   "ssh/ 3 false",
		"ssh.b": "ssh.b/ 4 false",
		"prod":  "prod/ 0 true, refused",
		"late":  "",
		"night": "refused",
	} {
		q.Service = service
		ends, allowed := c.Ends(q)

		var got []string
		for _, e := range ends {
			got = append(got, fmt.Sprint(e.Service, "/", e.Account, " ", e.Left.Duration().Hours(), e.Extendable))
		}
		if !allowed {
			got = append(got, "refused")
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%q: %q, want %s", service, got, want)
		}
	}
}
