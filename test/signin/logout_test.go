// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// site is an agent in front of a database, with a provider and two signed-in users.
type site struct {
	*deployment
	alice *user
	bob   *user
}

// newSite starts a site. more is YAML for the agent's provider.
func newSite(t testing.TB, allow, more string) *site {
	t.Helper()
	s := &site{deployment: deploy(t, fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, allow: %q}\n", peers.Postgres(t), allow), more, "")}
	s.alice, s.bob = &user{agent: s.agent, home: t.TempDir(), name: "alice"}, &user{agent: s.agent, home: t.TempDir(), name: "bob"}
	s.alice.mustLogin(t)
	s.bob.mustLogin(t)
	return s
}



// mustLogin is loginOnceReached for a sign-in that must work.
func (u *user) mustLogin(t testing.TB) {
	t.Helper()
	if r := u.loginOnceReached(t); r.Code != 0 {
		t.Fatalf("login: %+v", r)
	}
}

// When a user signs out at the provider, a running psql ends.
func TestLogoutAtTheProvider(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", "")
	his := s.bob.psql(t)
	s.timeSignOut(t)
	if r := s.alice.curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider ended it") {
		t.Errorf("status: %+v", r)
	}
	if r := s.bob.curfew(t, "status"); r.Code != 0 {
		t.Errorf("the session of another user: %+v", r)
	}
	his.mustRun(t)
	s.alice.mustLogin(t)
}

// BenchmarkLogoutAtTheProvider reports the longest time from a sign-out to the end of psql.
func BenchmarkLogoutAtTheProvider(b *testing.B) {
	s := newSite(b, "true", "")
	var longest time.Duration
	for b.Loop() {
		longest = max(longest, s.timeSignOut(b))
		s.alice.mustLogin(b)
	}
	b.ReportMetric(longest.Seconds()*1000, "ms-until-cut")
}

// timeSignOut signs alice out at the provider. It returns the time until her psql ends.
func (s *site) timeSignOut(t testing.TB) time.Duration {
	t.Helper()
	hers, began := s.alice.psql(t), time.Now()
	if err := s.alice.browser.SignOut(t.Context(), s.provider); err != nil {
		t.Fatal(err)
	}
	hers.mustEnd(t)
	return hers.ended.Sub(began)
}

// running is a running command.
type running struct {
	done   chan struct{} // closed at the end
	stop   func()
	ended  time.Time
	result harness.Result
}

func (r *running) mustEnd(t testing.TB) {
	t.Helper()
	select {
	case <-r.done:
		if r.result.Code == 0 {
			t.Errorf("the command succeeded: %+v", r.result)
		}
	case <-time.After(harness.Timeout):
		t.Fatal("the command does not end")
	}
}

func (r *running) mustRun(t testing.TB) {
	t.Helper()
	select {
	case <-r.done:
		t.Errorf("the command has ended: %+v", r.result)
	default:
	}
}

// longQuery prints for two minutes.
const longQuery = "COPY (SELECT repeat('x', 8000), pg_sleep(0.02) FROM generate_series(1, 6000) i) TO STDOUT"

// psql starts longQuery through curfew connect, and waits for its first output.
func (u *user) psql(t testing.TB) *running {
	t.Helper()
	return u.startPsql(t, u.command(t, "connect", "db", "--", "sh", "-c",
		`exec psql "host=127.0.0.1 port=$CURFEW_PORT user=postgres dbname=postgres sslmode=disable" -c "`+longQuery+`"`))
}

// startPsql starts a command that runs psql, and waits for its first output.
func (u *user) startPsql(t testing.TB, cmd *exec.Cmd) *running {
	t.Helper()
	out := &signal{begun: make(chan struct{})}
	var errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &errOut
	u.start(t, cmd)
	r := &running{done: make(chan struct{}), stop: func() { _ = cmd.Process.Kill() }}
	go func() {
		defer close(r.done)
		_ = cmd.Wait() // the exit code has the result
		r.ended, r.result = time.Now(), harness.Result{Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
	}()
	t.Cleanup(func() { r.stop(); <-r.done })
	select {
	case <-out.begun:
	case <-r.done:
		t.Fatalf("psql: %+v", r.result)
	case <-time.After(harness.Timeout):
		t.Fatal("psql prints nothing")
	}
	return r
}

// signal closes begun at the first write.
type signal struct {
	begun chan struct{}
	seen  bool
}

func (s *signal) Write(b []byte) (int, error) {
	if !s.seen {
		s.seen = true
		close(s.begun)
	}
	return len(b), nil
}
