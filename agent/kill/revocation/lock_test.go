// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// killer takes the orders of operators and of providers.
type killer struct {
	*kill.Executor
	Revoker *Revoker
}

func newKiller(t *testing.T, after ...string) *killer {
	t.Helper()
	r, _ := newRevoker(t)
	r.Orders.Settings.Load().Sessions.Reauthenticate = &after
	return &killer{r.Orders, r}
}

var frank = session.Identity{Issuer: "https://idp", Subject: "00uF", Name: "Frank Fox", UserName: "ffox",
	Email: "Frank@example.org"}

func (k *killer) signIn(user session.Identity) (session.Session, error) {
	var key session.Key
	id := session.NewID()
	copy(key[:], id[:])
	return k.Table.Create(session.Session{Key: key, Identity: user,
		Method: session.MethodBrowser}, time.Hour)
}

func (k *killer) mustKill(t *testing.T, req api.KillRequest, signedIn ...session.Identity) api.KillResult {
	t.Helper()
	for _, user := range signedIn {
		if _, err := k.signIn(user); err != nil {
			t.Fatal(err)
		}
	}
	res, err := k.Kill(t.Context(), req, api.Caller{Name: "carol"})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestAKillSaysWhoCanComeBack(t *testing.T) {
	timed := frank
	timed.AuthTime = time.Now()
	for _, tc := range []struct {
		user  session.Identity
		after string
		lock  bool
		want  string
	}{
		{timed, session.AfterKill, false, "[]"},
		{frank, session.AfterKill, true, "[]"},
		{frank, session.AfterKill, false, "[]"}, // the kill locks him
		{timed, session.AfterTimeout, false, fmt.Sprint([]api.ComeBack{{Name: "ffox", Why: api.ComeBackNotRequired}})},
	} {
		res := newKiller(t, tc.after).mustKill(t, api.KillRequest{Subject: "FFOX", Lock: tc.lock}, tc.user, tc.user)
		if got := fmt.Sprint(res.ComeBack); got != tc.want || len(res.Sessions) != 2 {
			t.Errorf("%+v: %s, %d sessions", tc, got, len(res.Sessions))
		}
	}
}

func TestAKillCountsForAUserWithoutASession(t *testing.T) {
	k := newKiller(t)
	k.mustKill(t, api.KillRequest{Subject: "frank@example.org"})
	if k.Table.Reauthentication(frank, "", []string{session.AfterKill}).Since.IsZero() {
		t.Error("an old cookie is enough")
	}
}

func TestAWebhookKnowsEveryName(t *testing.T) {
	for _, who := range []session.Match{{Name: "FFOX"}, {Name: "frank@example.org", Issuer: frank.Issuer},
		{Email: "FRANK@example.org"}} {
		k := newKiller(t)
		if _, err := k.Revoker.End(t.Context(), who, session.End{Reason: session.ReasonKilled}); err != nil {
			t.Fatal(err)
		}
		begun := session.Session{Key: session.Key{99}, Identity: frank, Born: 1} // this node did not know it yet
		if _, err := k.Table.Create(begun, session.MaxLifetime); !errors.Is(err, session.ErrCutoff) {
			t.Errorf("%+v: %v", who, err)
		}
	}
}

func TestAMissSuggestsNames(t *testing.T) {
	k := newKiller(t)
	k.mustKill(t, api.KillRequest{Group: "nobody"}, frank)
	for typed, want := range map[string][]string{
		"fofx": {"ffox"}, "Frank Fox": {"ffox"}, "frank@exmaple.org": {"Frank@example.org"}, "00uf": {"00uF"},
		"zachary": nil, "ffox": nil,
	} {
		if got := k.Near(typed); !slices.Equal(got, want) {
			t.Errorf("%q: %q", typed, got)
		}
	}
}

func TestALockFindsAUserWhoHasSignedOut(t *testing.T) {
	k := newKiller(t)
	k.mustKill(t, api.KillRequest{Subject: frank.Subject}, frank)
	res := k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true})
	renamed := session.Identity{Issuer: frank.Issuer, Subject: frank.Subject, UserName: "other"}
	if _, err := k.signIn(renamed); err == nil || len(res.Lock.Users) != 1 {
		t.Errorf("after a rename: %v, %+v", err, res.Lock)
	}
}

func TestALockOnASessionEndsAllOfItsUser(t *testing.T) {
	k := newKiller(t)
	s, err := k.signIn(frank)
	if err != nil {
		t.Fatal(err)
	}
	if res := k.mustKill(t, api.KillRequest{Session: s.ID.String(), Lock: true}, frank); len(res.Sessions) != 2 ||
		res.Lock.Target() != "ffox" {
		t.Errorf("%+v", res)
	}
}

// A locked user has given himself the name of another one. Her unlock does not let him in.
func TestUnlockLiftsOnlyTheLocksOfItsUser(t *testing.T) {
	k := newKiller(t)
	mallory := session.Identity{Issuer: frank.Issuer, Subject: "00uM", UserName: "mallory", Email: frank.Email}
	k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true}, frank)
	k.mustKill(t, api.KillRequest{Subject: "mallory", Lock: true}, mallory)
	k.mustKill(t, api.KillRequest{Group: "dba", Lock: true})
	if _, err := k.Unlock(t.Context(), api.UnlockRequest{Subject: "frank@example.org"}, api.Caller{}); err == nil {
		t.Error("an address of two locked users lifts a lock")
	}
	res, err := k.Unlock(t.Context(), api.UnlockRequest{Subject: "FFox"}, api.Caller{})
	if err != nil || len(res.Lifted) != 1 || len(res.Remaining) != 1 || res.Remaining[0].Group != "dba" {
		t.Errorf("%+v, %v", res, err)
	}
	if k.Table.CheckLocks(frank) != nil || k.Table.CheckLocks(mallory) == nil {
		t.Errorf("locks: %+v", k.Locks())
	}
}

// The agent reads the note of kill --local late. The kill counts from the command, also for a user without a session.
func TestALocalKillCountsFromTheCommand(t *testing.T) {
	k, at := newKiller(t), time.Now()
	later, err := k.signIn(frank)
	k.Revoker.KilledLocally(api.KillRequest{Subject: "ffox"}, "kill --local", at.Add(-time.Second))
	if _, endErr := k.Table.ByID(later.ID); err != nil || endErr != nil {
		t.Errorf("a session from after the command: %v, %v", err, endErr)
	}
	if k.Table.Reauthentication(frank, "", []string{session.AfterKill}).Since.IsZero() {
		t.Error("an old cookie is enough")
	}
}

func TestAKillLocksAUserWhoHasSignedOut(t *testing.T) {
	k := newKiller(t, session.AfterKill)
	member := frank
	member.Groups = []string{"dba"}
	if res := k.mustKill(t, api.KillRequest{Group: "dba"}, member); len(res.ComeBack) != 1 || res.Lock != nil {
		t.Errorf("a kill of a group must only warn: %+v", res)
	}

	if res := k.mustKill(t, api.KillRequest{Subject: "ffox", DryRun: true}); !res.WouldLock || len(k.Locks()) > 0 {
		t.Errorf("a dry run: %+v", res)
	}
	if res := k.mustKill(t, api.KillRequest{Subject: "ffox"}); res.Lock == nil || k.Table.CheckLocks(frank) == nil {
		t.Errorf("%+v", res)
	}
}

func TestAKillOfASessionLocksOnlyIfItIsTheLast(t *testing.T) {
	k := newKiller(t, session.AfterKill)
	laptop, err1 := k.signIn(frank)
	desktop, err2 := k.signIn(frank)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}

	res := k.mustKill(t, api.KillRequest{Session: laptop.ID.String()})
	if len(res.Sessions) != 1 || len(res.ComeBack) != 1 || res.Lock != nil {
		t.Errorf("with another session: %+v", res)
	}

	created := session.Identity{Issuer: session.MethodControl, Subject: frank.UserName}
	res = k.mustKill(t, api.KillRequest{Session: desktop.ID.String()}, created)
	if k.Table.CheckLocks(frank) == nil || res.Verdict.Over || len(res.Created) != 1 {
		t.Errorf("the last session, beside one that was created for him: %+v", res)
	}
}

func TestUnlockKeepsSubjectsApartThatDifferInCase(t *testing.T) {
	k := newKiller(t)
	upper := session.Identity{Issuer: frank.Issuer, Subject: "00uF"}
	lower := session.Identity{Issuer: frank.Issuer, Subject: "00uf"}
	k.mustKill(t, api.KillRequest{Subject: upper.Subject, Lock: true}, upper)
	k.mustKill(t, api.KillRequest{Subject: lower.Subject, Lock: true}, lower)
	res, err := k.Unlock(t.Context(), api.UnlockRequest{Subject: lower.Subject}, api.Caller{})
	if err != nil || k.Table.CheckLocks(upper) == nil || k.Table.CheckLocks(lower) != nil {
		t.Errorf("%+v, %v", res, err)
	}
}

func TestASecondLockHoldsTheUsersOfTheFirst(t *testing.T) {
	k := newKiller(t)
	k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true})
	if _, err := k.signIn(frank); err == nil {
		t.Fatal("a locked user has signed in")
	}
	if res := k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true}); len(res.Lock.Users) != 1 {
		t.Errorf("%+v", res.Lock)
	}
}

// A SCIM client cannot use up the locks of operators, and an operator can lift its locks.
func TestLocksOfAProgram(t *testing.T) {
	k := newKiller(t)
	for i := range session.MaxLocks {
		l := session.Lock{ID: fmt.Sprintf("hr.%d.x", i), Name: fmt.Sprint("user", i), Issuer: frank.Issuer,
			End: session.End{Reason: session.ReasonLocked, At: time.Now()}}
		k.Table.RestoreCutoff(l.Cutoffs(k.Table.Origin(), k.Clock.Boot())[0])
	}
	k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true})
	for _, req := range []api.UnlockRequest{{ID: "hr.1.x"}, {Subject: "user2"}} {
		if res, err := k.Unlock(t.Context(), req, api.Caller{}); err != nil || len(res.Lifted) != 1 {
			t.Errorf("%+v: %+v, %v", req, res, err)
		}
	}
}

func TestColleaguesAreNoTypos(t *testing.T) {
	k := newKiller(t)
	for _, name := range []string{"dana", "carl", "joanna", "e1041", "john.smith"} {
		k.mustKill(t, api.KillRequest{Group: "nobody"}, session.Identity{Issuer: "corp", Subject: "id-" + strings.ToUpper(name),
			Email: name + "@example.com"})
	}

	for typed, want := range map[string]string{
		"jack@example.com": "", "mark@example.com": "", "ann@example.com": "", "amp": "", "e1042@example.com": "",
		"anna.smith@example.com": "", "crl@example.net": "", "dana@partner.org": "",
		"carl@example.org": "carl@example.com", "carl@mail.example.com": "carl@example.com",
		"crl@example.com": "carl@example.com", "carl@exmaple.com": "carl@example.com", "jhon.smiht": "john.smith@example.com",
		"john": "john.smith@example.com",
	} {
		if got := k.Near(typed); (want == "") != (len(got) == 0) || want != "" && !slices.Contains(got, want) {
			t.Errorf("%q resembles %q, want %q", typed, got, want)
		}
	}
}
