// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

var carl = session.Identity{Issuer: "https://idp", Subject: "00uC", Email: "carl@example.org", Groups: []string{"contractors"}}

func TestARequestThatMatchesNobodyIsNoSuccess(t *testing.T) {
	for _, req := range []api.KillRequest{
		{Subject: "zzzzzz"},
		{Subject: "zzzzzz", Lock: true},
		{Subject: "crl@example.org", Lock: true},
		{Issuer: "https://other", Subject: carl.Subject},
		{Group: "Contractors"},
		{Group: "Contractors", Lock: true},
		{Subject: carl.Subject, Service: "db"},
		{Where: "false"},
		{Connection: 7},
	} {
		k := newKiller(t)
		kit.Must(k.signIn(carl))(t)

		for range 2 {
			res := k.mustKill(t, req)
			if res.Verdict.Over || !res.Verdict.MatchedNobody() {
				t.Errorf("%+v: got the verdict %+v, want only %s", req, *res.Verdict, api.GoesOnUnmatched)
			}
			if (res.Lock != nil) != req.Lock || (len(k.Locks()) == 1) != req.Lock {
				t.Errorf("%+v: the result has the lock %+v, and in force are %+v", req, res.Lock, k.Locks())
			}
		}
	}
}

func TestKnownUsersNeedNoLiveSession(t *testing.T) {
	for _, req := range []api.KillRequest{
		{Subject: carl.Email},
		{Subject: carl.Email, Lock: true},
		{Group: "contractors"},
		{Group: "contractors", Lock: true},
		{Subject: "machine/soar", Lock: true},
		{All: true},
	} {
		k := newKiller(t)
		k.Settings.Load().Machines = []config.Machine{{Name: "soar", TokenFile: "soar.token"}}
		kit.Must(k.signIn(carl))(t)

		for attempt := range 2 {
			if res := k.mustKill(t, req); !res.Verdict.Over {
				t.Errorf("%+v, attempt %d: got the verdict %+v, want over", req, attempt+1, *res.Verdict)
			}
		}
	}
}

func TestARefusedSignInMakesAMemberKnown(t *testing.T) {
	k := newKiller(t)
	lock := api.KillRequest{Group: "contractors", Lock: true}
	k.mustKill(t, lock)
	if _, err := k.signIn(carl); err == nil {
		t.Fatal("a lock that matched nobody doesn't keep out a later member")
	}

	if res := k.mustKill(t, lock); !res.Verdict.Over || res.PeopleCount != 1 {
		t.Errorf("the repeat has the verdict %+v for %+v, want over for carl", *res.Verdict, res.People)
	}
	if res := k.mustKill(t, api.KillRequest{Group: "temps", Lock: true}); res.Verdict.Over {
		t.Errorf("the lock of another group matches %+v", res.People)
	}
}

func TestOnlyAWebhookFailsIfItMatchesNobody(t *testing.T) {
	k := newKiller(t)
	facts := session.Facts{Method: session.MethodBrowser, SID: "of-carl"}
	s := kit.Must(k.Table.Create(session.Session{Key: session.Key{99}, Identity: carl, Facts: facts}, time.Hour))(t)
	k.mustKill(t, api.KillRequest{Session: s.ID.String()})

	for who, isKnown := range map[session.Match]bool{
		{Name: carl.Subject}:                          true,
		{Email: carl.Email}:                           true,
		{ID: s.ID}:                                    true,
		{Issuer: carl.Issuer, SID: "of-carl"}:         true,
		{Name: "zzzzzz"}:                              false,
		{Issuer: "https://other", Name: carl.Subject}: false,
		{ID: session.ID{9}}:                           false,
		{Issuer: carl.Issuer, SID: "unknown"}:         false,
	} {
		for _, kind := range []kill.Kind{kill.Webhook, kill.Deactivation, kill.Signal} {
			res := k.Do(t.Context(), kill.Request{Kind: kind, Who: []session.Match{who},
				End: session.End{Reason: session.ReasonKilled, By: "test"}})

			wantOver := isKnown || kind != kill.Webhook
			if res.Verdict.Over != wantOver || res.NeedsRetry() {
				t.Errorf("%s for %+v: got the verdict %+v, want over = %t and no retry", kind, who, *res.Verdict, wantOver)
			}
		}
	}
}
