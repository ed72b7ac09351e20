// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

// rig is a Keeper with a real table. It implements session.Clock, Orders and Recorder.
type rig struct {
	*Keeper
	t        *testing.T
	table    *session.Table
	passed   time.Duration
	wallBy   time.Duration
	diskErr  error
	refusals int
	callers  map[string]api.Caller
}

func (r *rig) Boot() session.Instant   { return session.Instant(time.Hour + r.passed) }
func (r *rig) Coarse() session.Instant { return r.Boot() }
func (r *rig) Wall() time.Time         { return time.Unix(2e9, 0).Add(r.passed + r.wallBy) }

func (r *rig) Granted(api.GrantResult, api.Caller) error { return r.diskErr }
func (r *rig) RoleMissing(api.Caller, string, string)    { r.refusals++ }
func (r *rig) Near(name string) []string {
	return map[string][]string{"alcie@example.com": {"alice"}}[name]
}

func (r *rig) SpreadGrant(_ context.Context, list ...session.Cutoff) []string {
	for _, w := range list {
		if _, _, err := r.table.Raise(w); err != nil {
			r.t.Fatal(err)
		}
	}
	return nil
}

func (r *rig) Revoke(ctx context.Context, all []session.TimedGrant, _ api.RevokeRequest,
	_ api.Caller) api.RevokeResult {
	for _, g := range all {
		r.SpreadGrant(ctx, g.Revocation(session.Origin{}, r.Boot(), session.End{Reason: "revoked", At: r.Wall()}))
	}
	return api.RevokeResult{}
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t}
	r.table, _ = session.NewTable(session.TableConfig{Clock: r})
	r.Keeper = New(Config{Table: r.table, Clock: r, Orders: r, Recorder: r,
		Cluster: r, Settings: fakesettings.Of(config.Config{
			Grants: []config.Grant{{Name: "prod", Max: 4 * time.Hour}, {Name: "brief", Max: 10 * time.Minute}}}),
	})

	named := func(name string) *session.Identity {
		return r.signIn(session.Identity{Issuer: "sso", Subject: "id-" + name, UserName: name, Email: name + "@example.com"}, nil)
	}
	r.callers = map[string]api.Caller{
		"root":  {Roles: api.AdminRoles()},
		"alice": {User: named("alice")},
		"bob":   {User: named("bob"), MayGive: []string{"prod"}},
		"carol": {User: named("carol"), MayTake: []string{"prod"}},
		"vera":  {User: named("vera"), Roles: []string{api.AdminView}},
		"kim":   {User: named("kim"), Roles: []string{api.AdminKill}},
	}
	return r
}

func (r *rig) signIn(user session.Identity, creator *session.Identity) *session.Identity {
	s := session.Session{Key: sha256.Sum256([]byte(user.Issuer + user.Subject + user.Email)), Identity: user,
		Creator: creator}
	if _, err := r.table.Create(s, 90*24*time.Hour); err != nil {
		r.t.Fatal(err)
	}
	return &user
}

func (r *rig) give(by, who string) (api.Grant, error) {
	res, err := r.Give(r.t.Context(), api.GrantRequest{Who: who, Name: "prod", Reason: rand.Text()}, r.callers[by])
	return res.Grant, err
}

func (r *rig) revoke(by, id string) (api.RevokeResult, error) {
	return r.Keeper.Revoke(r.t.Context(), api.RevokeRequest{ID: id}, r.callers[by])
}

func (r *rig) inForce() int { return len(r.List(r.callers["root"])) }

func textOf(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code + ": " + e.Message + "; " + e.Hint
	}
	return fmt.Sprint(err)
}

func TestWhoMayGiveWhatToWhom(t *testing.T) {
	for _, c := range []struct {
		by, who, name string
		length        time.Duration
		want          string
	}{
		{"bob", "Alice@example.com", "prod", 0, "id-alice for 1h0m0s"},
		{"bob", "id-alice", "prod", 4 * time.Hour, "id-alice for 4h0m0s"},
		{"root", "id-bob", "brief", 0, "id-bob for 10m0s"},
		{"carol", "carol@example.com", "prod", 0, "id-carol for 1h0m0s"},
		{"bob", "kim@example.com", "prod", 0, "id-kim for 1h0m0s"},

		{"alice", "id-alice", "prod", 0, "aren't allowed to give or take"},
		{"kim", "id-alice", "prod", 0, "aren't allowed to give or take"},
		{"bob", "id-alice", "brief", 0, "you can give or take: prod"},
		{"bob", "id-bob", "prod", 0, "only give prod to others"},
		{"bob", "bob-elsewhere", "prod", 0, "only give prod to others"},
		{"bob", "made-by-bob", "prod", 0, "only give prod to others"},
		{"carol", "id-alice", "prod", 0, "only take prod for yourself"},
		{"carol", "nobody", "prod", 0, "only take prod for yourself"},

		{"root", "id-alice", "prdo", 0, "prod, brief"},
		{"root", "id-alice", "far", 0, "again on node gw2"},
		{"root", "id-alice", "prod", 4*time.Hour + 1, "between 1s and 4h;"},
		{"root", "id-alice", "brief", -time.Hour, "between 1s and 10m;"},

		{"bob", "alice", "prod", 0, "with a similar name: alice@example.com"},
		{"bob", "alcie@example.com", "prod", 0, "with a similar name: alice@example.com"},
		{"bob", "dave@example.com", "prod", 0, "anyone could have chosen"},
		{"bob", "vera@example.com", "prod", 0, "id-vera --issuer sso, vera@example.com --issuer other"},
		{"bob", "nobody", "prod", 0, "sign in first"},
	} {
		r := newRig(t)
		r.signIn(session.Identity{Issuer: "sso", Subject: "eve", Email: "dave@example.com", EmailUnverified: true}, nil)
		r.signIn(session.Identity{Issuer: "sso", Subject: "kelvin", Email: "\u212aim@example.com"}, nil)
		r.signIn(session.Identity{Issuer: "other", Subject: "bob-elsewhere", Email: "bob@example.com"}, nil)
		r.signIn(session.Identity{Issuer: "other", Subject: "vera@example.com"}, nil)
		r.signIn(session.Identity{Issuer: "control", Subject: "made-by-bob"}, r.callers["bob"].User)

		_, err := r.Give(t.Context(), api.GrantRequest{Who: c.who, Name: c.name, For: api.Seconds(c.length)}, r.callers[c.by])
		got := textOf(err)
		for _, g := range r.List(r.callers["root"]) {
			got = fmt.Sprint(g.User.Subject, " for ", g.Left.Duration())
		}
		if !strings.Contains(got, c.want) || strings.HasPrefix(got, api.CodeForbidden) != (r.refusals == 1) {
			t.Errorf("%+v: %s; %d refusals are recorded", c, got, r.refusals)
		}
	}
}

func TestShorterGrantNamesTheLongerOne(t *testing.T) {
	r := newRig(t)
	for i, length := range []time.Duration{time.Hour, 3 * time.Hour, 2 * time.Hour} {
		req := api.GrantRequest{Who: "id-alice", Name: "prod", For: api.Seconds(length)}
		if res, err := r.Give(t.Context(), req, r.callers["bob"]); err != nil || len(res.Longer) != i/2 {
			t.Errorf("for %v: %v, %v", length, res.Longer, err)
		}
	}
}

func TestNoGrantWithoutItsRecord(t *testing.T) {
	r := newRig(t)
	r.diskErr = errors.New("disk full")
	if _, err := r.give("bob", "id-alice"); err == nil || r.inForce() != 0 {
		t.Errorf("%v, and %d are in force", err, r.inForce())
	}
}

func TestWhoMaySeeAndRevoke(t *testing.T) {
	for by, mayRevoke := range map[string]bool{"alice": true, "bob": true, "kim": true, "vera": false, "carol": false} {
		r := newRig(t)
		first, _ := r.give("root", "id-alice")
		second, _ := r.give("root", "id-alice")

		_, err := r.revoke(by, "alice@example.com")
		maySee := by != "carol"
		isSuggested := strings.Count(textOf(err), "`curfew revoke alice@example.com prod`") == 1
		if (len(r.List(r.callers[by])) == 2) != maySee || isSuggested != maySee {
			t.Errorf("%s sees %v, and: %s", by, r.List(r.callers[by]), textOf(err))
		}

		_, err = r.revoke(by, first.ID)
		if (err == nil) != mayRevoke || (r.inForce() == 1) != mayRevoke || (r.refusals == 0) != mayRevoke {
			t.Errorf("%s: %v; %d are in force, %d refusals recorded", by, err, r.inForce(), r.refusals)
		}
		if left := r.List(r.callers["root"]); mayRevoke && left[0].ID != second.ID {
			t.Errorf("%s leaves %v", by, left)
		}
	}
}

func TestLimitsAreForEachPerson(t *testing.T) {
	untilRefused := func(r *rig, then func(api.Grant)) (n int) {
		for ; n <= maxRecords; n++ {
			g, err := r.give("carol", "id-carol")
			if err != nil {
				break
			}
			then(g)
		}
		if _, err := r.give("bob", "id-alice"); err != nil {
			t.Errorf("other people are refused, too: %v", err)
		}
		return n
	}

	if n := untilRefused(newRig(t), func(api.Grant) {}); n != maxHeld {
		t.Errorf("she holds %d", n)
	}
	for pause, want := range map[time.Duration]int{0: commandsPerHour, 10 * time.Minute: maxRecords - 5} {
		r := newRig(t)
		n := untilRefused(r, func(g api.Grant) {
			if _, err := r.revoke("carol", g.ID); err != nil {
				t.Fatal(err)
			}
			r.passed += pause
		})
		if n != want {
			t.Errorf("with pauses of %v, she has taken %d, want %d", pause, n, want)
		}
	}
}

func TestWallClockCannotLengthenAGrant(t *testing.T) {
	r := newRig(t)
	_, err := r.give("bob", "id-alice")
	r.wallBy = -24 * time.Hour

	r.passed = time.Hour - 1
	before := r.inForce()
	r.passed++
	if before != 1 || r.inForce() != 0 {
		t.Errorf("%d in force before the end, and %d at it (%v)", before, r.inForce(), err)
	}
}

func TestRevocationCanArriveFirst(t *testing.T) {
	r := newRig(t)
	kept, _ := r.give("bob", "id-alice")
	revoked, _ := r.give("bob", "id-alice")
	_, _ = r.revoke("bob", revoked.ID)

	other := newRig(t)
	for _, grants := range []bool{false, true} {
		for _, w := range r.table.Cutoffs() {
			if w.IsGrant() == grants {
				other.SpreadGrant(t.Context(), w)
			}
		}
	}

	for name, want := range map[string]int{"alice": 1, "bob": 1, "carol": 0} {
		involved := session.GrantsInvolving(other.table.Grants(), []session.Identity{*r.callers[name].User})
		if got := api.GrantsInForce(involved, r.Wall()); len(got) != want || want == 1 && got[0].ID != kept.ID {
			t.Errorf("%s holds or has given %v", name, got)
		}
	}
}

func (*rig) OfferedGrants() []api.GrantNeed      { return []api.GrantNeed{{Name: "far", Node: "gw2"}} }
func (*rig) ReadersOf(string) (_, _, _ []string) { return nil, nil, nil }
func (*rig) Waiting() error                      { return nil }

func TestOnlyARecentIdenticalRequestIsARetry(t *testing.T) {
	first := api.GrantRequest{Who: "id-alice", Name: "prod", For: api.Seconds(time.Minute * 5), Reason: "ticket 4"}
	for name, c := range map[string]struct {
		change  func(*rig, *api.GrantRequest, *api.Caller)
		isRetry bool
	}{
		"identical":      {func(r *rig, _ *api.GrantRequest, _ *api.Caller) { r.passed += 59 * time.Second }, true},
		"by address":     {func(_ *rig, req *api.GrantRequest, _ *api.Caller) { req.Who = "alice@example.com" }, true},
		"a minute later": {func(r *rig, _ *api.GrantRequest, _ *api.Caller) { r.passed += time.Minute }, false},
		"another holder": {func(_ *rig, req *api.GrantRequest, _ *api.Caller) { req.Who = "id-bob" }, false},
		"another name":   {func(_ *rig, req *api.GrantRequest, _ *api.Caller) { req.Name = "brief" }, false},
		"another length": {func(_ *rig, req *api.GrantRequest, _ *api.Caller) { req.For *= 2 }, false},
		"another reason": {func(_ *rig, req *api.GrantRequest, _ *api.Caller) { req.Reason = "ticket 5" }, false},
		"another giver":  {func(_ *rig, _ *api.GrantRequest, by *api.Caller) { by.Name = "other" }, false},
	} {
		r := newRig(t)
		req, by := first, r.callers["root"]
		before := kit.Must(r.Give(t.Context(), req, by))(t).Grant
		c.change(r, &req, &by)
		after := kit.Must(r.Give(t.Context(), req, by))(t).Grant
		if (after.ID == before.ID) != c.isRetry || (c.isRetry && !after.Until.Equal(before.Until)) {
			t.Errorf("%s: %+v, then %+v", name, before, after)
		}
	}
}
