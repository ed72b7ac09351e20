// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// withUsers returns an Executor at which each of some users has a session.
func withUsers(c Config, users ...session.Identity) *Executor {
	c.Clock = wallClock{}
	c.Table = must(session.NewTable(session.TableConfig{Clock: c.Clock}))
	for i, user := range users {
		must(c.Table.Create(session.Session{Identity: user, Key: session.Key{byte(i + 1)}}, time.Hour))
	}
	return newTest(c)
}

// unrecordedKill needs no Recorder.
func unrecordedKill(ctx context.Context, x *Executor, req api.KillRequest) Result {
	return x.Do(ctx, Request{Kind: Kill, Params: req, Drill: true})
}

func TestAKillNamesItsPeopleAndTheirNamesakes(t *testing.T) {
	x := withUsers(Config{},
		session.Identity{Issuer: "idp", Subject: "1", UserName: "alex", Email: "a.kim@example.com"},
		session.Identity{Issuer: "idp", Subject: "2", UserName: "asmith", Email: "Alex@example.com"},
		session.Identity{Issuer: "idp", Subject: "3", UserName: "alexa", Email: "alexa@example.com"},
		session.Identity{Issuer: "idp", Subject: "4", UserName: "sam", Email: "sam@example.com"},
		session.Identity{Issuer: "idp", Subject: "5", UserName: "sam", Email: "boss@example.com", EmailUnverified: true},
		session.Identity{Issuer: "other", Subject: "6", UserName: "lee@example.org"})

	for _, step := range []struct {
		req  api.KillRequest
		want string
	}{
		{api.KillRequest{Subject: "alex", DryRun: true}, "[1 a.kim@example.com], not [Alex@example.com]"},
		{api.KillRequest{Subject: "alex"}, "[1 a.kim@example.com], not [Alex@example.com]"},
		{api.KillRequest{Subject: "alex"}, "[1 a.kim@example.com], not [Alex@example.com]"},
		{api.KillRequest{Subject: "lee"}, "[], not [lee@example.org]"},
		{api.KillRequest{Subject: "sam"}, "[4 sam@example.com 5 ], not []"},
		{api.KillRequest{Subject: "sam"}, "[4 sam@example.com 5 ], not []"},
		{api.KillRequest{Subject: "alex@example.com"}, "[2 Alex@example.com], not []"},
		{api.KillRequest{Subject: "alex"}, "[1 a.kim@example.com], not []"},
	} {
		res := unrecordedKill(t.Context(), x, step.req)

		var people, namesakes []string
		for _, p := range res.People {
			people = append(people, p.Subject+" "+p.Email)
		}
		for _, n := range res.Namesakes {
			namesakes = append(namesakes, n.Address)
		}

		slices.Sort(people)
		if got := fmt.Sprint(people, ", not ", namesakes); got != step.want || res.PeopleCount != len(people) {
			t.Errorf("%+v: got %s (%d), want %s", step.req, got, res.PeopleCount, step.want)
		}
	}
}

func TestADoubtedAddressNamesNobody(t *testing.T) {
	x := withUsers(Config{},
		session.Identity{Issuer: "idp", Subject: "guest", Email: "alice@example.com", EmailDoubted: true})

	want := []api.KilledPerson{{Issuer: "idp", Subject: "guest", UncheckedEmail: "alice@example.com"}}
	if got := unrecordedKill(t.Context(), x, api.KillRequest{Subject: "guest"}).People; !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestASubjectThatIsAnAddressCanBeANamesake(t *testing.T) {
	for _, c := range []struct{ typed, subject string }{
		{"max", "max@example.com"},
		{"Max", "max@Example.com"},
		{"Max", "Max@example.com"},
	} {
		x := withUsers(Config{},
			session.Identity{Issuer: "idp", Subject: "1", UserName: "max"},
			session.Identity{Issuer: "idp", Subject: c.subject})

		want := []api.Namesake{{Issuer: "idp", Subject: c.subject, Address: c.subject}}
		if got := unrecordedKill(t.Context(), x, api.KillRequest{Subject: c.typed}).Namesakes; !slices.Equal(got, want) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestADryRunCountsOnlyThePeopleOfItsSessions(t *testing.T) {
	x := withUsers(Config{},
		session.Identity{Issuer: "idp", Subject: "1", UserName: "sam"},
		session.Identity{Issuer: "idp", Subject: "2", UserName: "sam"})
	unrecordedKill(t.Context(), x, api.KillRequest{Subject: "1"})

	res := unrecordedKill(t.Context(), x, api.KillRequest{Subject: "sam", DryRun: true})
	if res.PeopleCount != 1 || res.People[0].Subject != "2" {
		t.Errorf("got %+v", res.People)
	}
}

// The API gives a request one minute, and the operator can ask to wait as long.
func TestAHungMemberLeavesTimeForTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		untilTheEnd := func(ctx context.Context) []api.KilledNode {
			<-ctx.Done()
			return []api.KilledNode{
				{ID: "1", Name: "here", State: api.KillAcknowledged, Verified: true},
				{ID: "2", Name: "healthy", State: api.KillAcknowledged, Verified: true},
				{ID: "3", Name: "hung", State: api.KillSilent},
			}
		}

		var cluster fanouttest.Cluster
		x := withUsers(Config{Fanout: cluster.Add("1", "here"), Members: otherNodes(untilTheEnd)},
			session.Identity{Subject: "alice"})
		healthy := cluster.Add("2", "healthy")
		askAboutOrder.Handle(healthy, func(ctx context.Context, _ roster.ID, _ question) (answer, error) {
			time.Sleep(time.Second) // as after a slow cancel
			return answer{}, ctx.Err()
		})
		cluster.Add("3", "hung")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		res := unrecordedKill(ctx, x, api.KillRequest{Subject: "alice", Timeout: api.Seconds(time.Minute)})
		if got := res.Verdict.String(); got != "no response from hung" {
			t.Errorf("the verdict is: %s", got)
		}
	})
}

func TestKillsAndLocksIgnoreSpacesAroundNames(t *testing.T) {
	plain := session.Identity{Issuer: "idp", Subject: "00u1", UserName: "alice", Groups: []string{"dba"}}
	padded := session.Identity{Issuer: "idp", Subject: " 00u1", UserName: "alice ", Groups: []string{"dba\u3000"}}
	other := session.Identity{Issuer: "idp", Subject: "2", UserName: "al ice", Groups: []string{"d ba"}}

	for _, user := range []session.Identity{plain, padded} {
		for _, req := range []api.KillRequest{{Subject: "alice"}, {Subject: " Alice"}, {Subject: "00u1"},
			{Subject: "00u1 "}, {Subject: "\uFEFFalice\u200B"}, {Group: "dba"}, {Group: " dba"}} {
			res := unrecordedKill(t.Context(), withUsers(Config{}, user, other), req)
			if len(res.People) != 1 || res.People[0].Subject != user.Subject || res.EndedHere != 1 {
				t.Errorf("%+v ended %d sessions of %+v, want that of %q", req, res.EndedHere, res.People, user.Subject)
			}

			x := withUsers(Config{}) // the lock precedes the first sign-in
			req.Lock = true
			unrecordedKill(t.Context(), x, req)
			if x.Table.CheckLocks(user) == nil || x.Table.CheckLocks(other) != nil {
				t.Errorf("%+v doesn't lock out exactly %q", req, user.Subject)
			}
		}
	}

	if res := unrecordedKill(t.Context(), withUsers(Config{}, plain), api.KillRequest{Subject: " "}); res.EndedHere != 0 {
		t.Error("a blank name ended a session")
	}
}

func TestAnUnlockNeedsTheExactName(t *testing.T) {
	locks := []api.Lock{{ID: "1", Subject: "00u1", Users: []api.LockedUser{{Subject: "00u1", UserName: "alice"}}},
		{ID: "2", Group: "dba"}}

	for req, want := range map[api.UnlockRequest]int{
		{Subject: "alice"}: 1, {Subject: "alice "}: 0, {Subject: "00u1 "}: 0, {Group: "dba "}: 0,
	} {
		if got := len(selectLocks(locks, req)); got != want {
			t.Errorf("%+v lifts %d locks, want %d", req, got, want)
		}
	}
}
