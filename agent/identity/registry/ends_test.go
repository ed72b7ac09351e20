// SPDX-License-Identifier: Apache-2.0

//go:build linux

package registry

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestAnOperatorCreatesNoSessionForALockedName(t *testing.T) {
	r, _, _ := newRegistry(t)
	lock := session.Lock{ID: "a", Name: "erin@example.com", Users: []session.Identity{{Issuer: "https://idp", Subject: "00uE"}},
		End: session.End{Reason: session.ReasonLocked, At: time.Now()}}
	for _, w := range lock.Cutoffs(session.Origin{}, r.Clock.Boot()) {
		if _, _, err := r.Table.Raise(w); err != nil {
			t.Fatal(err)
		}
	}
	for subject, locked := range map[string]bool{"Erin@Example.com": true, "00uE": true, "00ue": false} {
		req := api.CreateSessionRequest{Subject: subject, Key: session.Key{1}, TTL: api.Seconds(time.Hour)}
		if _, err := r.CreateByOperator(req, api.Caller{}); (err != nil) != locked {
			t.Errorf("%s: %v", subject, err)
		}
	}
}

// Other nodes need the time of the authentication to end a session that has evaded a kill.
func TestASessionKeepsTheTimeOfItsAuthentication(t *testing.T) {
	at := time.Unix(1_800_000_000, 0)
	person, machine := session.Identity{Issuer: "https://idp", AuthTime: at}, session.Identity{Issuer: "https://ci"}
	settings := Settings{Issuers: []string{person.Issuer}, Reauthenticate: []string{session.AfterKill}}
	for _, tc := range []struct {
		n    NewSession
		want int64
	}{
		{NewSession{Method: session.MethodBrowser, Identity: person, AuthTime: at}, at.Unix()},
		{NewSession{Method: session.MethodBrowser}, session.AuthenticatedUnknown},
		{NewSession{Method: session.MethodToken, Identity: person}, at.Unix()},
		{NewSession{Method: session.MethodToken, Identity: machine}, 0},
	} {
		if got := authenticatedFact(tc.n, settings); got != tc.want {
			t.Errorf("%+v: %d, want %d", tc.n, got, tc.want)
		}
		if got := authenticatedFact(tc.n, Settings{Issuers: settings.Issuers}); got != 0 {
			t.Errorf("%+v, though a kill needs no authentication: %d", tc.n, got)
		}
	}
}
