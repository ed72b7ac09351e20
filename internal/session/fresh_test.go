// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const idp = "https://idp"

// freshCutoff returns a cutoff that requires users to have authenticated at an instant or later. By default it applies to
// alice.
func freshCutoff(table *Table, since time.Time) Cutoff {
	return Cutoff{Issuer: idp, Subject: "alice", Origin: table.self, Before: OriginTime(table.cfg.Clock.Boot()), Fresh: FreshFrom(since),
		End: End{Reason: ReasonProvider, At: time.Now()}}
}

func signedIn(key byte, authenticated time.Time) Session {
	return Session{Key: Key{key}, Method: "browser", SID: "sid", Identity: Identity{Issuer: idp, Subject: "alice", Email: "Alice@Example.org", AuthTime: authenticated}}
}

func TestMergeCutoffs(t *testing.T) {
	var list []Cutoff
	for before := OriginTime(1); before < 4; before++ {
		for fresh := range int64(3) {
			for _, keep := range []time.Duration{0, 1, 9} {
				list = append(list, Cutoff{Before: before, Fresh: fresh + 1, Keep: keep, End: End{Message: string(rune('0' + before))}})
			}
		}
	}
	for _, a := range list {
		if mergeCutoffs(a, a) != a {
			t.Errorf("%+v with itself: %+v", a, mergeCutoffs(a, a))
		}
		for _, b := range list {
			ab := mergeCutoffs(a, b)
			if ab != mergeCutoffs(b, a) {
				t.Errorf("%+v, %+v: not commutative", a, b)
			}
			if ab.Before != max(a.Before, b.Before) || ab.Fresh != max(a.Fresh, b.Fresh) || ab.End.Message != string(rune('0'+ab.Before)) {
				t.Errorf("%+v, %+v: %+v", a, b, ab)
			}
			if ab.keptUntil() != max(a.keptUntil(), b.keptUntil()) {
				t.Errorf("%+v, %+v: forgotten too soon: %+v", a, b, ab)
			}
			for _, c := range list {
				if mergeCutoffs(ab, c) != mergeCutoffs(a, mergeCutoffs(b, c)) {
					t.Errorf("%+v, %+v, %+v: not associative", a, b, c)
				}
			}
		}
	}
}

func TestFreshFrom(t *testing.T) {
	for at, want := range map[time.Time]int64{time.Unix(9, 0): 9, time.Unix(9, 1): 10, time.Unix(9, 999_999_999): 10} {
		if got := FreshFrom(at); got != want {
			t.Errorf("%v: %d", at, got)
		}
	}
}

// After a cutoff a user can sign in again only if the provider reports a more recent authentication.
func TestFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		changed := time.Unix(2_000_000_000, 0)
		old, err := h.Create(signedIn(1, changed.Add(time.Hour)), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		h.RestoreCutoff(Cutoff{Issuer: idp, Subject: "alice", Before: 1, End: End{Reason: ReasonKilled}}) // another, without
		if news, endings, err := h.Raise(freshCutoff(h.Table, changed)); err != nil || !news || len(endings) != 1 || endings[0].Session.ID != old.ID {
			t.Fatalf("news %v, ended %v, %v", news, endings, err)
		}
		if since := h.FreshSince(old.Identity, ""); !since.Equal(changed) {
			t.Errorf("fresh since %v", since)
		}
		time.Sleep(time.Second)
		for name, tc := range map[string]struct {
			change func(*Session)
			want   error
		}{
			"since":                      {func(*Session) {}, nil},
			"a second before":            {func(s *Session) { s.Identity.AuthTime = changed.Add(-time.Second) }, ErrNotFresh},
			"a moment before":            {func(s *Session) { s.Identity.AuthTime = changed.Add(-time.Millisecond) }, ErrNotFresh},
			"never":                      {func(s *Session) { s.Identity.AuthTime = time.Time{} }, ErrNotFresh},
			"never, with a code":         {func(s *Session) { s.Method, s.Identity.AuthTime = "device", time.Time{} }, ErrNotFresh},
			"somebody else":              {func(s *Session) { s.Identity = Identity{Issuer: idp, Subject: "bob"} }, nil},
			"elsewhere":                  {func(s *Session) { s.Identity = Identity{Issuer: "https://other", Subject: "alice"} }, nil},
			"a machine":                  {func(s *Session) { s.Method, s.Identity.AuthTime = MethodToken, time.Time{} }, nil},
			"a machine of a user's":      {func(s *Session) { s.Method, s.Identity.AuthTime = MethodToken, changed.Add(-time.Second) }, ErrNotFresh},
			"a machine of a fresh one's": {func(s *Session) { s.Method = MethodToken }, nil},
		} {
			s := signedIn(2, changed)
			tc.change(&s)
			made, err := h.Create(s, time.Hour)
			if !errors.Is(err, tc.want) {
				t.Errorf("authenticated %s: %v", name, err)
			}
			if err == nil {
				_, _ = h.End(made.ID, End{Reason: ReasonLogout})
			}
		}
		// A later cutoff without Fresh does not cancel the requirement, and neither does an older event that arrives late.
		time.Sleep(time.Second)
		plain, late := freshCutoff(h.Table, changed), freshCutoff(h.Table, changed.Add(-time.Hour))
		plain.Fresh, plain.Keep = 0, time.Hour
		for _, w := range []Cutoff{plain, late} {
			if news, _, err := h.Raise(w); err != nil || !news {
				t.Fatal(news, err)
			}
		}
		time.Sleep(2 * time.Hour)
		if _, err := h.Create(signedIn(3, changed.Add(-time.Second)), time.Hour); !errors.Is(err, ErrNotFresh) {
			t.Errorf("after others: %v", err)
		}
		time.Sleep(MaxLifetime - 3*time.Hour)
		if _, err := h.Create(signedIn(3, changed.Add(-time.Second)), time.Hour); !errors.Is(err, ErrNotFresh) {
			t.Errorf("shortly before it is forgotten: %v", err)
		}
		time.Sleep(3 * time.Hour)
		if since := h.FreshSince(old.Identity, ""); !since.IsZero() {
			t.Errorf("still asks for %v", since)
		}
		if _, err := h.Create(signedIn(3, changed.Add(-time.Second)), time.Hour); err != nil {
			t.Errorf("when it is forgotten: %v", err)
		}
	})
}

// A cutoff can apply to an email address or to a session at the provider, also of users who are not signed in.
func TestFreshOfAnAddressAndASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changed := time.Unix(2_000_000_000, 0)
		for name, about := range map[string]func(*Cutoff){
			"address": func(w *Cutoff) { w.Subject = EmailSubject("ALICE@example.ORG") },
			"session": func(w *Cutoff) { w.Subject, w.SID = "", "sid" },
		} {
			h := newHarness(t)
			w := freshCutoff(h.Table, changed)
			about(&w)
			if _, _, err := h.Raise(w); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if _, err := h.Create(signedIn(1, changed.Add(-time.Second)), time.Hour); !errors.Is(err, ErrNotFresh) {
				t.Errorf("%s: %v", name, err)
			}
			if _, err := h.Create(signedIn(1, changed), time.Hour); err != nil {
				t.Errorf("%s, authenticated since: %v", name, err)
			}
			other := signedIn(2, time.Time{})
			other.Identity.Email, other.SID = "bob@example.org", "else"
			if _, err := h.Create(other, time.Hour); err != nil {
				t.Errorf("another user than %s: %v", name, err)
			}
		}
	})
}

// A session that another node created before it learned of a cutoff ends when the nodes exchange their records, in any
// order.
func TestFreshElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 0)
		changed := time.Unix(2_000_000_000, 0)
		w := freshCutoff(c.tables[0].Table, changed)
		if _, _, err := c.tables[0].Raise(w); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		stale, err := c.tables[1].Create(signedIn(1, changed.Add(-time.Second)), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		fresh, err := c.tables[1].Create(signedIn(2, changed), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		c.settle()
		if _, err := c.tables[0].ByID(stale.ID); ReasonOf(err) != ReasonProvider {
			t.Errorf("taken over: %v", err)
		}
		for _, table := range c.tables[1:] {
			if _, _, err := table.Raise(w); err != nil {
				t.Fatal(err)
			}
		}
		c.ended(t, stale.ID, ReasonProvider)
		for i, table := range c.tables {
			if _, err := table.ByID(fresh.ID); err != nil {
				t.Errorf("node %d, authenticated since: %v", i, err)
			}
		}
	})
}

// If no node knows the clock of a cutoff any more, it still refuses users without a fresh authentication, and ends no
// session of others.
func TestFreshOfAClockThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 0)
		h, changed := c.tables[0], time.Unix(2_000_000_000, 0)
		fresh, err := h.Create(signedIn(1, changed), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		stale, err := h.Create(signedIn(2, changed.Add(-time.Second)), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		w := freshCutoff(h.Table, changed)
		w.Origin = Origin{Node: "gone", Boot: 9}
		if _, endings, err := h.Raise(w); err != nil || len(endings) != 1 || endings[0].Session.ID != stale.ID {
			t.Errorf("ended %v, %v", endings, err)
		}
		if _, err := h.ByID(fresh.ID); err != nil {
			t.Error(err)
		}
	})
}

func TestInvalidFreshCutoffs(t *testing.T) {
	h := newHarness(t)
	good := freshCutoff(h.Table, time.Unix(9, 0))
	for name, spoil := range map[string]func(*Cutoff){
		"negative":     func(w *Cutoff) { w.Fresh = -1 },
		"everybody":    func(w *Cutoff) { w.Issuer, w.Subject = "", "" },
		"no issuer":    func(w *Cutoff) { w.Issuer = "" },
		"without name": func(w *Cutoff) { w.SID = UnnamedSID },
	} {
		w := good
		spoil(&w)
		if decodeCutoff(w).check() == nil {
			t.Errorf("%s: %+v is accepted", name, w)
		}
	}
	if err := decodeCutoff(good).check(); err != nil {
		t.Error(err)
	}
}
