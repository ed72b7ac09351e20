// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// repeat sends a request eight times at once to the first caller, then once to each, and returns the responses. Each
// must have the status.
func repeat(status int, request, body string, callers ...caller) []string {
	responses := make([]string, 8)
	var sending sync.WaitGroup
	for i := range responses {
		sending.Go(func() { _, responses[i] = callers[0].send(request, body) })
	}
	sending.Wait()

	for _, c := range callers {
		responses = append(responses, c.want(status, request, body))
	}
	return responses
}

func TestARetryReturnsTheFirstLock(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	first, second := s.at(t, 0).as(soar), s.at(t, 1).as(soar)
	s.Nodes[0].CreateSession(t, "Bob@example.com", time.Hour)
	s.Nodes[0].CreateSession(t, "tim", time.Hour, "--group", "temps")
	dave, _ := s.Nodes[0].CreateSession(t, "dave", time.Hour)

	requests := [][2]string{
		{"POST /v1/locks", `{"subject": "Bob@example.com", "reason": "alert 17"}`},
		{"POST /v1/locks", `{"subject": "Bob@example.com", "reason": "alert 18"}`},
		{"POST /v1/locks", `{"subject": "Bob@example.com", "reason": "alert 18", "for_seconds": 3600.5}`},
		{"POST /v1/locks", `{"subject": "never-seen", "reason": "alert 17"}`},
		{"POST /v1/locks", `{"group": "temps", "reason": "alert 17"}`},
		{"POST /v1/kill", fmt.Sprintf(`{"session": %q, "lock": true, "reason": "alert 17"}`, dave.ID)},
	}
	for n, r := range requests {
		isKnown := !strings.Contains(r[1], "never-seen")
		status := http.StatusOK
		if !isKnown {
			status = http.StatusNotFound
		}

		responses := repeat(status, r[0], r[1], first, second)
		locks := second.locks()
		if len(locks) != n+1 {
			t.Fatalf("after %s: %+v", r[1], locks)
		}
		for _, text := range responses {
			res := decode[api.KillResult](t, text)
			if res.Lock == nil || res.Lock.ID != locks[n].ID || !res.Lock.Expires.Equal(locks[n].Expires) ||
				res.Verdict.Over != isKnown {
				t.Errorf("%s returns %s, want %+v", r[1], text, locks[n])
			}
		}
	}
	if records := decode[api.AuditResult](t, first.ok("GET /v1/audit?action=lock", "")).Records; len(records) != len(requests) {
		t.Errorf("%d records of %d locks", len(records), len(requests))
	}

	// Another caller's lock is its own, and so is one after an unlock.
	first.as(s.workloadToken(t, nil)).ok(requests[0][0], requests[0][1])
	lifted := decode[api.UnlockResult](t, first.ok("POST /v1/unlock", `{"subject": "Bob@example.com"}`)).Lifted
	again := decode[api.KillResult](t, second.ok(requests[0][0], requests[0][1])).Lock
	if locks := first.locks(); len(lifted) != 4 || len(locks) != 4 || locks[3].ID != again.ID {
		t.Errorf("lifted %+v; then in force: %+v", lifted, locks)
	}
}

func TestARetryReturnsTheFirstGrant(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	first, second := s.at(t, 0).as(soar), s.at(t, 1).as(soar)
	s.Nodes[0].CreateSession(t, "alice", time.Hour)

	const request = `{"who": "alice", "name": "prod", "reason": "ticket 4"}`
	responses := repeat(http.StatusOK, "POST /v1/grants", request, first, second)
	given := decode[[]api.Grant](t, second.ok("GET /v1/grants", ""))
	for _, text := range responses {
		if res := decode[api.GrantResult](t, text); len(given) != 1 || res.Grant.ID != given[0].ID || res.Longer != nil {
			t.Errorf("got %s, and in force: %+v", text, given)
		}
	}

	second.ok("POST /v1/grants/revoke", fmt.Sprintf(`{"id": %q}`, given[0].ID))
	again := decode[api.GrantResult](t, first.ok("POST /v1/grants", request))
	if again.Grant.ID == given[0].ID || again.Grant.By != "machine/soar" {
		t.Errorf("after the revocation: %+v", again)
	}
}

func TestARetryFinishesALockThatANodeMissed(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	c, frozen := s.at(t, 0).as(soar), s.Nodes[2]
	_, bob := frozen.CreateSession(t, "bob", time.Hour)
	conn := frozen.Echo(t, bob)
	s.Nodes[0].WaitOutput(t, "bob", "sessions")

	const request = `{"subject": "bob", "reason": "alert 17", "timeout_seconds": 0.5}`
	pid := frozen.ProxyPID(t)
	harness.Signal(t, pid, syscall.SIGSTOP)
	defer syscall.Kill(pid, syscall.SIGCONT)
	failed := decode[api.KillResult](t, c.want(http.StatusInternalServerError, "POST /v1/locks", request))
	again := decode[api.KillResult](t, c.want(http.StatusInternalServerError, "POST /v1/locks", request))
	if failed.Verdict.Over || again.Verdict.Over || again.Lock.ID != failed.Lock.ID {
		t.Errorf("with a silent node: %+v, then %+v", failed, again)
	}

	harness.Signal(t, pid, syscall.SIGCONT)
	done := decode[api.KillResult](t, c.ok("POST /v1/locks", strings.Replace(request, "0.5", "30", 1)))
	probe.MustEnd(t, conn)
	if locks := s.at(t, 2).as(soar).locks(); len(locks) != 1 || done.Lock.ID != failed.Lock.ID {
		t.Errorf("in force: %+v; the retry: %+v", locks, done)
	}
}

func TestARetryOutlastsAnUnlockAtAnUnreachableNode(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	first, second := s.at(t, 0).as(soar), s.at(t, 1).as(soar)
	const request = `{"subject": "bob", "reason": "alert 17"}`
	s.Nodes[0].CreateSession(t, "bob", time.Hour)
	first.ok("POST /v1/locks", request)

	kit.Check(t, netfault.Cut(s.Net, 1))
	second.want(http.StatusServiceUnavailable, "POST /v1/unlock", `{"subject": "bob", "timeout_seconds": 0.5}`)

	// TCP takes a moment to resend the unlock, so the first retry usually starts before it arrives.
	kit.Check(t, netfault.Mend(s.Net, 1))
	var res api.KillResult
	kit.Eventually(t, "a retry succeeds", func() bool {
		_, response := first.send("POST /v1/locks", request)
		res = decode[api.KillResult](t, response)
		return res.Verdict.Over
	})

	for _, c := range []caller{first, second} {
		if locks := c.locks(); len(locks) != 1 || locks[0].ID != res.Lock.ID {
			t.Errorf("the retry returned lock %s, but the locks in force are %+v", res.Lock.ID, locks)
		}
	}
}

func TestTheGoClientFailsOver(t *testing.T) {
	t.Parallel()
	s := newSite(t, 3)
	client := kit.Must(control.NewTokenClient(control.TokenConfig{Token: soar + "\n", Transport: s.transport(t, 2),
		Nodes: []string{s.Nodes[0].Gateway, s.Nodes[1].Gateway}}))(t)
	_, bob := s.Nodes[2].CreateSession(t, "bob", time.Hour)
	conn := s.Nodes[2].Echo(t, bob)

	s.Nodes[0].Stop(t)
	res, err := client.Lock(t.Context(), api.LockRequest{Subject: "bob", Reason: "alert 17"})
	if err != nil || !res.Verdict.Over || res.Lock.By != "machine/soar" {
		t.Errorf("%+v, %v", res, err)
	}
	probe.MustEnd(t, conn)
}
