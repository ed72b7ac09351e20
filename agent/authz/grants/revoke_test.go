// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (r *rig) mustGive(req api.GrantRequest) api.GrantResult {
	r.t.Helper()
	req.Reason = rand.Text() // or it could be a retry
	res, err := r.Give(r.t.Context(), req, r.callers["root"])
	if err != nil {
		r.t.Fatal(err)
	}
	return res
}

// revokes checks the answer to a request, and how many grants it ends.
func (r *rig) revokes(by string, req api.RevokeRequest, want string, ends int) {
	r.t.Helper()
	before := r.inForce()
	_, err := r.Keeper.Revoke(r.t.Context(), req, r.callers[by])
	if ended := before - r.inForce(); !strings.Contains(textOf(err), want) || ended != ends {
		r.t.Errorf("%s, %s: %s, and %d have ended; want %s and %d", by, req.Command(), textOf(err), ended, want, ends)
	}
}

const noError = "<nil>"

func TestRevokeByPerson(t *testing.T) {
	for _, c := range []struct {
		by, who, name, want string
		ends                int
	}{
		{"alice", "alice@example.com", "prod", noError, 2},
		{"bob", "id-alice", "prod", noError, 2},
		{"kim", "Alice", "prod", noError, 2},

		{"vera", "alice", "prod", api.CodeForbidden, 0},
		{"bob", "alice", "brief", api.CodeForbidden, 0},
		{"carol", "alice", "prod", api.CodeForbidden, 0},
		{"carol", "nobody", "prod", api.CodeForbidden, 0},

		{"kim", "bob", "prod", api.CodeNotFound, 0},
		{"kim", "prod", "alice", api.CodeNotFound, 0},
	} {
		r := newRig(t)
		for _, name := range []string{"prod", "brief", "prod"} {
			r.mustGive(api.GrantRequest{Who: "id-alice", Name: name})
		}
		r.mustGive(api.GrantRequest{Who: "id-carol", Name: "prod"})

		req := api.RevokeRequest{Who: c.who, Name: c.name}
		r.revokes(c.by, req, c.want, c.ends)
		r.revokes(c.by, req, c.want, 0) // it can be repeated
	}
}

func TestRevokeAfterAnAddressHasMoved(t *testing.T) {
	const exact = "`curfew revoke married@example.com prod`"
	r := newRig(t)
	printed := r.mustGive(api.GrantRequest{Who: "id-alice", Name: "prod"}).Revoke

	r.passed += time.Minute
	r.signIn(session.Identity{Issuer: "sso", Subject: "id-alice", Email: "married@example.com"}, nil)
	r.revokes("bob", printed, noError, 1)

	r.mustGive(api.GrantRequest{Who: "id-alice", Name: "prod"})
	r.signIn(session.Identity{Issuer: "sso", Subject: "new|hire", Email: "alice@example.com"}, nil)
	r.revokes("bob", printed, exact, 0)

	second := r.mustGive(api.GrantRequest{Who: "new|hire", Name: "prod"}).Revoke
	r.revokes("bob", printed, "`curfew revoke --issuer sso \"new|hire\" prod` or "+exact, 0)
	r.revokes("bob", second, noError, 1)
}

func TestRevokeTellsProvidersApart(t *testing.T) {
	r := newRig(t)
	r.signIn(session.Identity{Issuer: "other", Subject: "id-alice"}, nil)
	r.mustGive(api.GrantRequest{Who: "id-alice", Issuer: "sso", Name: "prod"})
	printed := r.mustGive(api.GrantRequest{Who: "id-alice", Issuer: "other", Name: "prod"}).Revoke

	both := api.RevokeRequest{Who: "id-alice", Name: "prod"}
	r.revokes("bob", both, "multiple users", 0)
	r.revokes("alice", printed, api.CodeForbidden, 0)
	r.revokes("alice", both, noError, 1)
	r.revokes("bob", printed, noError, 1)
}

func TestRevokeNeedsNoSessionOfTheHolder(t *testing.T) {
	r := newRig(t)
	g := session.TimedGrant{ID: "g1", Name: "prod", User: session.Identity{Issuer: "sso", Subject: "gone"},
		Given: session.End{Reason: granted, At: r.Wall()}, Until: r.Wall().Add(time.Hour)}
	r.SpreadGrant(t.Context(), g.Cutoff(session.Origin{}, r.Boot(), nil))

	r.revokes("bob", api.RevokeRequest{Who: "gone", Name: "prod"}, noError, 1)
}
