// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

// newRevoker returns the Revoker of a node in no cluster, and sessions by name.
func newRevoker(t *testing.T) (*Revoker, map[string]session.Session) {
	t.Helper()
	clock := hostclock.Clock{}
	table, err := session.NewTable(session.TableConfig{Clock: clock})
	if err != nil {
		t.Fatal(err)
	}
	made := map[string]session.Session{}
	for i, s := range []session.Session{
		{SID: "s1", Identity: session.Identity{Issuer: "https://idp", Subject: "alice", Email: "alice@example.org"}},
		{SID: "s2", Identity: session.Identity{Issuer: "https://idp", Subject: "alice", Email: "alice@example.org"}},
		{SID: "s1", Identity: session.Identity{Issuer: "https://other", Subject: "alice", Email: "alice@example.org"}},
		{SID: "s3", Identity: session.Identity{Issuer: "https://idp", Subject: "bob", Email: "bob@example.org"}},
		{Identity: session.Identity{Issuer: "https://idp", Subject: "carol", Email: "carol@example.org"}},
		{SID: "s4", Identity: session.Identity{Issuer: "https://idp", Subject: "carol", Email: "carol@example.org"}},
	} {
		s.Key = session.Key{byte(i + 1)}
		if s, err = table.Create(s, time.Hour); err != nil {
			t.Fatal(err)
		}
		made[[]string{"alice1", "alice2", "other", "bob", "unnamed", "named"}[i]] = s
	}
	orders := fakekill.Executor(kill.Config{Table: table, Clock: clock})
	return New(Config{Table: table, Clock: clock, Orders: orders}), made
}

func TestEnd(t *testing.T) {
	for name, tc := range map[string]struct {
		who  func(made map[string]session.Session) session.Match
		ends []string
		// later: a session that is created later lives.
		later bool
	}{
		"the provider's session": {func(map[string]session.Session) session.Match { return session.Match{Issuer: "https://idp", SID: "s1"} }, []string{"alice1"}, false},
		"a subject": {func(map[string]session.Session) session.Match {
			return session.Match{Issuer: "https://idp", Subject: "alice"}
		}, []string{"alice1", "alice2"}, true},
		"a subject of any issuer": {func(map[string]session.Session) session.Match { return session.Match{Subject: "alice"} }, []string{"alice1", "alice2", "other"}, true},
		"an address":              {func(map[string]session.Session) session.Match { return session.Match{Email: "alice@example.org"} }, []string{"alice1", "alice2", "other"}, true},
		"an address at an issuer": {func(map[string]session.Session) session.Match {
			return session.Match{Issuer: "https://idp", Email: "alice@example.org"}
		}, []string{"alice1", "alice2"}, true},
		"one session": {func(made map[string]session.Session) session.Match { return session.Match{ID: made["bob"].ID} }, []string{"bob"}, true},
		"one session, of another issuer": {func(made map[string]session.Session) session.Match {
			return session.Match{ID: made["bob"].ID, Issuer: "https://other"}
		}, nil, true},
		"what the provider has no name for": {func(map[string]session.Session) session.Match {
			return session.Match{Issuer: "https://idp", Subject: "carol", Unnamed: true}
		}, []string{"unnamed"}, true},
		"nobody": {func(map[string]session.Session) session.Match { return session.Match{Issuer: "https://idp", SID: "s9"} }, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			r, made := newRevoker(t)
			n, err := r.End(t.Context(), tc.who(made), session.End{Reason: session.ReasonProvider})
			if err != nil || n != len(tc.ends) {
				t.Errorf("%d ended, %v", n, err)
			}
			for name, s := range made {
				if _, err := r.Table.ByID(s.ID); (err != nil) != slices.Contains(tc.ends, name) {
					t.Errorf("%s: %v", name, err)
				}
			}
			_, err = r.Table.Create(session.Session{Key: session.Key{9}, SID: "s1", Identity: session.Identity{Issuer: "https://idp", Subject: "alice", Email: "alice@example.org"}}, time.Hour)
			if (err == nil) != tc.later {
				t.Errorf("signed in later: %v", err)
			}
		})
	}
	r, _ := newRevoker(t)
	if n, err := r.End(t.Context(), session.Match{Issuer: "https://idp"}, session.End{Reason: session.ReasonProvider}); err == nil || n != 0 {
		t.Errorf("an empty match: %d ended, %v", n, err)
	}
}

// A user who matches gets a session only after a fresh authentication. An e-mail address also matches users who were not signed in.
func TestEndUntilFresh(t *testing.T) {
	changed := time.Now().Add(-time.Minute)
	for name, tc := range map[string]struct {
		who  session.Match
		ends []string
	}{
		"a subject":              {session.Match{Issuer: "https://idp", Subject: "alice"}, []string{"alice1", "alice2"}},
		"an address":             {session.Match{Issuer: "https://idp", Email: "ALICE@example.org"}, []string{"alice1", "alice2"}},
		"an address of another":  {session.Match{Issuer: "https://idp", Email: "new@example.org"}, nil},
		"the provider's session": {session.Match{Issuer: "https://idp", SID: "s1"}, []string{"alice1"}},
	} {
		r, made := newRevoker(t)
		n, err := r.EndUntilFresh(t.Context(), tc.who, session.End{Reason: session.ReasonProvider}, changed)
		if err != nil || n != len(tc.ends) {
			t.Errorf("%s: %d ended, %v", name, n, err)
		}
		for user, s := range made {
			if _, err := r.Table.ByID(s.ID); (err != nil) != slices.Contains(tc.ends, user) {
				t.Errorf("%s: %s: %v", name, user, err)
			}
		}

		// A provider that never reports auth_time can't be checked, and must not shut its users out.
		untimed := session.Session{Key: session.Key{8}, SID: "s1", Method: "browser",
			Identity: made["alice1"].Identity}
		timed := session.Session{Key: session.Key{7}, Method: "browser",
			Identity: session.Identity{Issuer: "https://idp", Subject: "erin", AuthTime: changed}}
		for _, s := range []session.Session{untimed, timed} {
			if _, err := r.Table.Create(s, time.Hour); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}

		for key, at := range []time.Time{{}, changed.Add(-time.Second), changed.Add(time.Second)} {
			s := session.Session{Key: session.Key{9, byte(key)}, SID: "s1", Method: "browser", Identity: session.Identity{Issuer: "https://idp", Subject: "alice", Email: "alice@example.org", AuthTime: at}}
			if name == "an address of another" {
				s.Identity.Subject, s.Identity.Email = "dave", "New@example.org"
			}
			if _, err := r.Table.Create(s, time.Hour); errors.Is(err, session.ErrNotFresh) != (key < 2) {
				t.Errorf("%s, authenticated at %v: %v", name, at, err)
			}
		}
	}
	r, made := newRevoker(t)
	for _, who := range []session.Match{{}, {Subject: "alice"}, {ID: made["bob"].ID}, {Issuer: "https://idp", Subject: "bob", Unnamed: true}} {
		if n, err := r.EndUntilFresh(t.Context(), who, session.End{Reason: session.ReasonProvider}, changed); err == nil || n != 0 {
			t.Errorf("%+v: %d ended, %v", who, n, err)
		}
	}
}

// The provider is asked about each session that it can be asked about. The others end.
func TestReconsider(t *testing.T) {
	r, made := newRevoker(t)
	var asked, again []session.ID
	r.HasTokens = func(id session.ID) bool { return id == made["alice1"].ID }
	r.AskProviders = func(_ context.Context, which func(session.ID) bool) int {
		for _, s := range made {
			if which(s.ID) {
				asked = append(asked, s.ID)
			}
		}
		return len(asked)
	}
	r.Review = func(_ context.Context, ids ...session.ID) { again = append(again, ids...) }
	alice := session.Match{Issuer: "https://idp", Subject: "alice"}

	_, err := r.Reconsider(t.Context(), session.Recheck{Match: alice, Harmless: true})
	if _, ended := r.Table.ByID(made["alice2"].ID); err != nil || ended != nil || len(asked) != 2 {
		t.Errorf("after a harmless change: asked %v, %v, %v", asked, err, ended)
	}
	asked, again = nil, nil

	n, err := r.Reconsider(t.Context(), session.Recheck{Match: alice})
	if err != nil || n != 2 || len(asked) != 2 || len(again) != 2 {
		t.Errorf("%d, asked %v, policy %v, %v", n, asked, again, err)
	}
	for name, s := range made {
		_, err := r.Table.ByID(s.ID)
		if want := name == "alice2"; (session.ReasonOf(err) == session.ReasonUnvalidated && err != nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
	var refused error
	if _, refused = r.Reconsider(t.Context(), session.Recheck{}); refused == nil || errors.Is(refused, session.ErrNotFound) {
		t.Errorf("an empty match: %v", refused)
	}
}

func TestAnAddressCanSelectOnlyUnnamedSessions(t *testing.T) {
	r, made := newRevoker(t)
	carol := session.Match{Issuer: "https://idp", Email: "Carol@example.org", Unnamed: true}
	if _, err := r.End(t.Context(), carol, session.End{Reason: session.ReasonProvider}); err != nil {
		t.Fatal(err)
	}

	for name, s := range made {
		if _, err := r.Table.ByID(s.ID); (err != nil) != (name == "unnamed") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node of ecb2ddc3 would widen a cutoff for the address to all of the user's sessions.
func TestUnnamedSessionsAreOnlyCutOffByAddressIfItsOwnerIsUnknown(t *testing.T) {
	for email, want := range map[string]string{
		"carol@example.org": "carol",
		"dave@example.org":  session.EmailSubject("dave@example.org"),
	} {
		r, _ := newRevoker(t)
		who := session.Match{Issuer: "https://idp", Email: email, Unnamed: true}
		kit.Must(r.End(t.Context(), who, session.End{Reason: session.ReasonProvider}))(t)

		var subjects []string
		for _, w := range r.Table.Cutoffs() {
			if w.SID == session.UnnamedSID {
				subjects = append(subjects, w.Subject)
			}
		}
		if !slices.Equal(subjects, []string{want}) {
			t.Errorf("%s: there are cutoffs for %q, want %q", email, subjects, want)
		}
	}
}

// otherNodes is a cluster in which every session began at another node.
type otherNodes struct{}

func (otherNodes) Reconsider(context.Context, session.Recheck) []string { return nil }
func (otherNodes) Mine(*session.Session) bool                           { return false }

// If the count is zero, a security event takes its session for an unknown one and moves on to the user's other sessions.
func TestReconsiderCountsSessionsOfOtherNodes(t *testing.T) {
	r, _ := newRevoker(t)
	r.Cluster = otherNodes{}
	r.HasTokens = func(session.ID) bool { return false }
	r.AskProviders = func(context.Context, func(session.ID) bool) int { return 0 }
	r.Review = func(context.Context, ...session.ID) {}

	n, err := r.Reconsider(t.Context(), session.Recheck{Match: session.Match{Issuer: "https://idp", SID: "s4"}})
	if n != 1 || err != nil {
		t.Errorf("%d sessions, %v", n, err)
	}
}

// A logout of an unknown session refuses the sign-in that it overtook. It is remembered for a short time only, but does not shorten how
// long a provider's signed logout is remembered.
func TestLogoutOvertakesItsSignIn(t *testing.T) {
	r, _ := newRevoker(t)
	who, end := session.Match{Issuer: "https://idp", SID: "new"}, session.End{Reason: session.ReasonProvider}
	if r.Known(who.Issuer, who.SID) || !r.Known("https://idp", "s1") || r.Known("https://else", "s1") {
		t.Error("the wrong sessions are known")
	}
	keep := func() time.Duration {
		list := r.Table.Cutoffs()
		if len(list) != 1 {
			t.Fatalf("%d logouts are remembered", len(list))
		}
		return list[0].Keep
	}
	const short = 10 * time.Minute
	endShortly := func(ctx context.Context, who session.Match, end session.End) (int, error) {
		return r.EndFor(ctx, who, end, short)
	}
	if _, err := endShortly(t.Context(), who, end); err != nil || keep() != short {
		t.Errorf("%v; it is remembered for %v", err, keep())
	}
	late := session.Session{Key: session.Key{9}, SID: "new", Identity: session.Identity{Issuer: "https://idp", Subject: "alice"}}
	if _, err := r.Table.Create(late, time.Hour); !errors.Is(err, session.ErrCutoff) {
		t.Errorf("the sign-in that the logout overtook: %v", err)
	}
	for _, f := range []func(context.Context, session.Match, session.End) (int, error){r.End, endShortly} {
		if _, err := f(t.Context(), who, end); err != nil || keep() < 24*time.Hour-time.Minute {
			t.Errorf("%v; the provider's word is remembered for %v", err, keep())
		}
	}
}

func TestEndFollowsAnExtension(t *testing.T) {
	r, made := newRevoker(t)
	old := made["bob"]
	next := session.Session{Key: old.Key, Identity: old.Identity, Supersedes: old.ID}
	if _, err := r.Table.Create(next, time.Hour); err != nil {
		t.Fatal(err)
	}
	n, err := r.End(t.Context(), session.Match{ID: old.ID}, session.End{Reason: session.ReasonKilled})
	if _, live := r.Table.ByKey(old.Key); n != 1 || err != nil || live == nil {
		t.Errorf("%d ended, %v; the key finds: %v", n, err, live)
	}
}
