// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"context"
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

// olderNodes are other nodes that have the same sessions, and know no issuer in a kill.
type olderNodes struct {
	fakekill.Alone
	killer *killer
}

func (n olderNodes) FindSessions(_ context.Context, req api.KillRequest, _ session.End, _ int) ([]session.ID, []string) {
	req.Issuer = ""
	ids, _ := n.killer.Match(req) // fails only for an expression
	return ids, nil
}

func TestAKillWithAnIssuerEndsOnlyThatUser(t *testing.T) {
	k := newKiller(t)
	k.Members = olderNodes{killer: k}
	var created []session.Session
	for _, user := range []session.Identity{frank,
		{Issuer: "https://other", Subject: frank.Subject}, {Issuer: frank.Issuer, Subject: "x", UserName: frank.Subject}} {
		s, err := k.signIn(user)
		if err != nil {
			t.Fatal(err)
		}
		created = append(created, s)
	}
	lock := k.mustKill(t, api.KillRequest{Session: created[0].ID.String(), Lock: true, DryRun: true})
	if !slices.Equal(lock.Sessions, []session.ID{created[0].ID}) {
		t.Errorf("the preview of a lock has the sessions %v", lock.Sessions)
	}
	for _, dryRun := range []bool{true, false} {
		res := k.mustKill(t, api.KillRequest{Issuer: frank.Issuer, Subject: frank.Subject, DryRun: dryRun})
		if !slices.Equal(res.Sessions, []session.ID{created[0].ID}) {
			t.Errorf("dry run %t: sessions %v, want %v", dryRun, res.Sessions, created[0].ID)
		}
	}
	// The cutoff refuses a sign-in that began before the kill.
	for i, s := range created {
		_, liveErr := k.Table.ByID(s.ID)
		_, lateErr := k.Table.Create(session.Session{Key: session.Key{99, byte(i)}, Identity: s.Identity, Born: s.Born},
			session.MaxLifetime)
		if killed := i == 0; (liveErr != nil) != killed || (lateErr != nil) != killed {
			t.Errorf("%+v: the session: %v; a late sign-in: %v", s.Identity, liveErr, lateErr)
		}
	}
}
