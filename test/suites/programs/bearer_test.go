// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestAProgramActsUnderItsOwnName(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	first := s.at(t, 0)

	for name, token := range map[string]string{"machine/soar": soar, "chat": s.workloadToken(t, nil)} {
		_, bob := s.Nodes[0].CreateSession(t, "bob", time.Hour)
		conn := s.Nodes[0].Echo(t, bob)

		res := decode[api.KillResult](t, s.at(t, 1).as(token).ok("POST /v1/kill", `{"subject": "bob"}`))
		if !res.Verdict.Over || len(res.Sessions) != 1 {
			t.Errorf("the kill by %s: %+v", name, res)
		}
		probe.MustEnd(t, conn)

		records := decode[api.AuditResult](t, first.as(wiki).ok("GET /v1/audit?action=kill&by="+name, "")).Records
		if len(records) != 1 || records[0].By != name {
			t.Errorf("the records of %s: %+v", name, records)
		}
		if list := first.as(wiki).ok("GET /v1/sessions?all=true&subject="+name, ""); list != "[]\n" {
			t.Errorf("%s has a session: %s", name, list)
		}
	}
}

func TestATokenOpensOnlyWhatItsRulesAllow(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	c, node := s.at(t, 0), s.Nodes[0]
	node.CreateSession(t, "bob", time.Hour)

	const kill = `{"subject": "bob"}`
	c.as(wiki).want(http.StatusForbidden, "POST /v1/kill", kill)
	c.as(idle).want(http.StatusForbidden, "GET /v1/sessions", "")
	c.as(soar).want(http.StatusForbidden, "POST /v1/kill", `{"all": true}`)
	c.as(soar).want(http.StatusForbidden, "GET /v1/checks", "")
	c.as(soar).want(http.StatusForbidden, "POST /v1/grants", `{"who": "bob", "name": "vault", "reason": "only root may"}`)
	c.as(soar).with("Sec-Fetch-Site", "cross-site").want(http.StatusForbidden, "POST /v1/kill", kill)
	c.as(s.workloadToken(t, map[string]any{"sub": "carol"})).want(http.StatusForbidden, "POST /v1/kill", kill)

	expired := s.workloadToken(t, map[string]any{"iat": time.Now().Unix() - 900, "exp": time.Now().Unix() - 600})
	forged := harness.NewIssuer(t).Token(t, "chat", map[string]any{"aud": "api"})
	for _, token := range []string{"", "wrong", soar[1:], webhook, expired, forged, s.issuer.Token(t, "chat", nil)} {
		c.as(token).want(http.StatusUnauthorized, "POST /v1/kill", kill)
	}
	if list := decode[[]api.SessionInfo](t, c.as(wiki).ok("GET /v1/sessions?subject=bob", "")); len(list) != 1 {
		t.Errorf("bob's sessions after refused requests: %+v", list)
	}

	// Outside the administration API, a bearer token is worthless.
	if r := node.NewLaptop(t).TryToken(t, node.Gateway, s.workloadToken(t, nil)); r.Code == 0 {
		t.Errorf("a bearer token signs in: %+v", r)
	}
	c.base = strings.TrimSuffix(c.base, "/admin")
	c.as(soar).want(http.StatusUnauthorized, "GET /v1/catalog", "")
	c.as(soar).want(http.StatusUnauthorized, "POST /v1/kill", kill)
}

func TestATokenNeverFallsBackOnAKey(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	laptop := s.Nodes[0].NewLaptop(t)
	laptop.SignInWithToken(t, s.Nodes[0].Gateway, s.issuer.Token(t, "carol", nil))
	keys := laptop.Credentials(t).TLS(t, "").Certificates
	carol := s.at(t, 0).withTLS(func(c *tls.Config) { c.Certificates = keys })

	// All these requests share one connection.
	carol.as(soar).ok("GET /v1/locks", "")
	carol.as("wrong").want(http.StatusUnauthorized, "GET /v1/locks", "")
	carol.as(idle).want(http.StatusForbidden, "GET /v1/locks", "")
	if me := decode[api.Caller](t, carol.ok("GET /v1/me", "")); me.Name != "carol" {
		t.Errorf("without a token, the caller is %+v", me)
	}
}

func TestAProgramMayUseTLS12(t *testing.T) {
	t.Parallel()
	c := newSite(t, 1).at(t, 0).withTLS(func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 })

	c.as(soar).want(http.StatusNotFound, "POST /v1/locks", `{"subject": "bob", "reason": "alert"}`) // he never signed in
	c.as(soar).ok("GET /v1/locks", "")
	c.as(soar).ok("POST /v1/unlock", `{"subject": "bob"}`)
	c.want(http.StatusForbidden, "GET /v1/locks", "")
}

func TestOnlyALockStopsASecret(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	node, program := s.Nodes[0], s.at(t, 1).as(soar)

	r := node.Curfew(t, "kill", "--subject", "machine/soar")
	if r.Code != 3 || !strings.Contains(r.Stdout+r.Stderr, "curfew lock --subject machine/soar") {
		t.Errorf("the kill must fail, and suggest a lock: %+v", r)
	}
	if r := node.MustCurfew(t, "kill", "--all"); !strings.Contains(r.Stderr, "machine/soar can still use the API") {
		t.Errorf("a kill of all sessions must warn of the secret: %+v", r)
	}
	program.ok("GET /v1/me", "")

	if r := node.Curfew(t, "lock", "--subject", "machine/sora", "--reason", "typo"); !strings.Contains(r.Stdout+r.Stderr, "machine/soar") {
		t.Errorf("a misspelled name gets no suggestion: %+v", r)
	}

	// The request's header arrives before the lock, and its body after it.
	body, sender := io.Pipe()
	go func() {
		defer sender.Close()
		_, _ = io.WriteString(sender, strings.Repeat(" ", 64<<10))
		r = node.Curfew(t, "lock", "--subject", "machine/soar", "--reason", "leaked")
		_, _ = io.WriteString(sender, `{"subject": "machine/soar"}`)
	}()
	if resp := program.open("POST /v1/unlock", body); resp.StatusCode != http.StatusForbidden {
		t.Errorf("a locked program lifts its own lock: %s", resp.Status)
	}
	if r.Code != 0 || strings.Contains(r.Stdout+r.Stderr, "no one") ||
		strings.Contains(r.Stderr, "didn't match anyone") {
		t.Errorf("the lock: %+v", r)
	}
	program.want(http.StatusForbidden, "GET /v1/me", "")
	node.MustCurfew(t, "kill", "--subject", "machine/soar")

	node.MustCurfew(t, "unlock", "--subject", "machine/soar")
	program.ok("GET /v1/me", "")
}

func TestAKillRefusesOlderWorkloadTokens(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	c, old := s.at(t, 1), s.workloadToken(t, nil)
	c.as(old).ok("GET /v1/me", "")

	if r := s.Nodes[0].MustCurfew(t, "kill", "--subject", "chat"); !strings.Contains(r.Stdout+r.Stderr, "new token") {
		t.Errorf("the kill doesn't say that the program can come back: %+v", r)
	}
	c.as(old).want(http.StatusUnauthorized, "GET /v1/me", "")

	kit.Eventually(t, "a token from a later second", func() bool {
		status, _ := c.as(s.workloadToken(t, nil)).send("GET /v1/me", "")
		return status == http.StatusOK
	})

	s.RestartAll(t)
	if status, _ := s.at(t, 0).as(old).send("GET /v1/me", ""); status != http.StatusUnauthorized {
		t.Errorf("after a restart, the old token gets status %d", status)
	}
}

func TestAReloadEndsTheStreamOfARemovedToken(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	c := s.at(t, 0).as(wiki)
	stream := c.open("GET /v1/events?follow=true", nil)

	s.Nodes[0].Reconfigure(t, "  - {name: wiki,", "  # {name: wiki,")
	kit.Must(io.Copy(io.Discard, stream.Body))(t)
	c.want(http.StatusUnauthorized, "GET /v1/me", "")
	if stream.StatusCode != http.StatusOK {
		t.Errorf("the stream had status %s", stream.Status)
	}
}

func TestWrongTokensDontKeepTheRightOneOut(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	c := s.at(t, 0)

	var statuses []int
	for i := 0; i < 1000 && !slices.Contains(statuses, http.StatusTooManyRequests); i++ {
		status, _ := c.as(fmt.Sprint("guess-", i)).send("GET /v1/me", "")
		statuses = append(statuses, status)
	}
	if len(statuses) < 60 || len(statuses) == 1000 {
		t.Errorf("%d wrong tokens until the limit", len(statuses))
	}

	c.as(soar).want(http.StatusNotFound, "POST /v1/locks", `{"subject": "bob", "reason": "alert"}`) // he never signed in
	if log := s.Nodes[0].Log() + c.as(wiki).ok("GET /v1/audit", ""); strings.Contains(log, "guess-") || strings.Contains(log, soar) {
		t.Errorf("a token was recorded:\n%s", log)
	}
}
