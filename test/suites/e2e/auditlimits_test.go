// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A full trail still takes sign-ins, and a higher limit needs no restart.
func TestFullTrailAndReload(t *testing.T) {
	t.Parallel()
	r := newRig(t, "audit: {max_size_mb: 32}\n")
	r.Stop(t)
	filler, old := filepath.Join(r.auditDir(), "audit-000000000000.jsonl"), time.Now().Add(-48*time.Hour)
	if err := errors.Join(os.WriteFile(filler, nil, 0o644), os.Truncate(filler, 32<<20),
		os.Chtimes(filler, old, old)); err != nil {
		t.Fatal(err)
	}
	r.Run(t)
	_, alice := r.CreateSession(t, "alice", time.Hour)
	mustConnect(t, r.addr, alice)
	harness.Eventually(t, "the sign-in, and a problem", func() error {
		return errors.Join(r.prints(t, "alice", "audit", "--action", api.AuditSignIn),
			r.prints(t, "connections have used up", "status"))
	})
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ""), Extra: "audit: {max_size_mb: 64}\n"})
	reload := r.Reload(t)
	if strings.Contains(reload.Stdout+reload.Stderr, "restart") {
		t.Errorf("reload: %+v", reload)
	}
	_, bob := r.CreateSession(t, "bob", time.Hour)
	mustConnect(t, r.addr, bob)
	harness.Eventually(t, "the connection", func() error { return r.prints(t, "bob", "audit", "--action", api.AuditConnection) })
}

// A search has the sums that are not written yet, and a restart does not lose them.
func TestSumsSurviveARestart(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, alice := r.CreateSession(t, "alice", time.Hour)
	for range 130 { // more than get records of their own
		mustConnect(t, r.addr, alice).Close()
	}
	sum := func() error { return r.prints(t, " more in ", "audit", "--subject", "alice") }
	harness.Eventually(t, "the sum", sum)
	r.Stop(t)
	r.Run(t)
	if err := sum(); err != nil {
		t.Error(err)
	}
	r.mustVerifyTrail(t)
}

// A local kill has one record, and does not end later sessions when the agent restarts.
func TestLocalKillIsRecordedOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	first, creds := r.CreateSession(t, "alice", time.Hour)
	mustConnect(t, r.addr, creds)
	r.MustCurfew(t, "kill", "--local", "--subject", "alice", "--reason", "laptop stolen", "--run", r.RunDir())
	harness.Eventually(t, "the record", func() error { return r.prints(t, "laptop stolen", "audit", "--action", api.AuditKill) })
	_, later := r.CreateSession(t, "alice", time.Hour)
	r.Stop(t)
	r.Run(t)
	mustConnect(t, r.addr, later)
	mustRefuse(t, r.addr, creds)
	found, err := r.Control.Audit(t.Context(), api.AuditQuery{Action: api.AuditKill, Subject: "alice", Limit: 10})
	if err != nil || len(found.Records) != 1 {
		t.Fatalf("%+v, %v", found, err)
	}
	if got := found.Records[0]; got.By != "kill --local" || !got.Kill.Verified || got.Kill.Sessions[0].ID != first.ID {
		t.Errorf("%+v with %+v", got, got.Kill)
	}
}
