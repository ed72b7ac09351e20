// SPDX-License-Identifier: Apache-2.0

//go:build linux

package registry

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

// newRegistry returns a Registry on a real session table, with an absolute timeout of an hour. Change its settings through the second
// value.
func newRegistry(t *testing.T) (*Registry, *Settings, *[]session.Takeover) {
	t.Helper()
	takeovers := new([]session.Takeover)
	table, err := session.NewTable(session.TableConfig{Clock: hostclock.Clock{},
		Observer: &faketable.Hooks{OnSupersede: func(o session.Takeover) { *takeovers = append(*takeovers, o) }}})
	if err != nil {
		t.Fatal(err)
	}
	settings := &Settings{AbsoluteTimeout: time.Hour}
	return New(Config{Table: table, Clock: hostclock.Clock{}, Settings: func() Settings { return *settings },
		Cluster: alone{}, Policy: alone{}, Created: func(session.Session, string, netip.Addr) {}}), settings, takeovers
}

// alone is a node without a cluster, whose only administrator is "admin".
type alone struct{ Policy }

func (alone) Ready() error                                     { return nil }
func (alone) Find(session.Key) bool                            { return false }
func (alone) CheckSize(*session.Session) error                 { return nil }
func (alone) IsAdmin(s session.Session, _ netip.AddrPort) bool { return s.Identity.Subject == "admin" }

func aMachine(key byte, notAfter time.Time) NewSession {
	return NewSession{Identity: session.Identity{Issuer: "https://ci.example", Subject: "job"}, Key: session.Key{key}, Method: "token",
		Credential: session.Credential{1}, NotAfter: notAfter}
}

func TestSessionEndsWithItsToken(t *testing.T) {
	const none = 1000 * time.Hour // the token does not bound the session
	for _, tc := range []struct{ age, left, want time.Duration }{
		{0, 10 * time.Minute, 10 * time.Minute},
		{30 * time.Minute, 10 * time.Minute, 10 * time.Minute},
		{0, 10 * time.Hour, time.Hour},
		{20 * time.Minute, 10 * time.Hour, 40 * time.Minute}, // the timeout runs from the token's issue
		{20 * time.Minute, none, 40 * time.Minute},
		{-time.Minute, 10 * time.Minute, 10 * time.Minute}, // the issuer's clock is ahead
		{0, -time.Second, 0},
		{2 * time.Hour, 10 * time.Minute, 0},
	} {
		r, _, _ := newRegistry(t)
		n := aMachine(1, time.Now().Add(tc.left))
		if tc.left == none {
			n.NotAfter = time.Time{}
		}
		n.Authenticated = time.Now().Add(-tc.age)
		made, err := r.Create(t.Context(), n)
		if tc.want == 0 {
			var e *api.Error
			if !errors.As(err, &e) || e.Code != api.CodeTokenRefused {
				t.Errorf("%v old, %v left: %v", tc.age, tc.left, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if lasts := made.Deadline.Sub(made.Created); lasts > tc.want+time.Millisecond || lasts < tc.want-time.Minute {
			t.Errorf("%v old, %v left: a session of %v, want %v", tc.age, tc.left, lasts, tc.want)
		}
	}
}

// A stolen token is of no use with another key. The end of all sessions of a machine also ends its older tokens.
func TestMachineTokenIsOfOneKey(t *testing.T) {
	r, _, _ := newRegistry(t)
	if _, err := r.Create(t.Context(), aMachine(1, time.Time{})); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Create(t.Context(), aMachine(2, time.Time{})); !errors.Is(err, session.ErrCredentialUsed) {
		t.Errorf("with another key: %v", err)
	}
	cutoff := session.Cutoff{Subject: "job", Before: session.OriginTime(r.Clock.Boot()), End: session.End{Reason: session.ReasonKilled}}
	if _, _, err := r.Table.Raise(cutoff); err != nil {
		t.Fatal(err)
	}
	for age, want := range map[time.Duration]error{time.Minute: session.ErrCutoff, 0: nil} {
		n := aMachine(3, time.Time{})
		n.Credential, n.Authenticated = session.Credential{7}, time.Now().Add(-age)
		if _, err := r.Create(t.Context(), n); !errors.Is(err, want) {
			t.Errorf("a token that is %v older than the end of all: %v, want %v", age, err, want)
		}
	}
}

// A sign-in that began before the provider signed the user out makes no session, however late it is finished. The time of a session
// runs from the provider's answer.
func TestSignInUnderWayWhenAllWereEnded(t *testing.T) {
	r, _, _ := newRegistry(t)
	cutoff := session.Cutoff{Issuer: "https://idp", Subject: "alice", Before: session.OriginTime(r.Clock.Boot()), End: session.End{Reason: session.ReasonProvider}}
	if _, _, err := r.Table.Raise(cutoff); err != nil {
		t.Fatal(err)
	}
	raised := time.Now()
	sign := func(key byte, begun time.Time) (session.Session, error) {
		return r.Create(t.Context(), NewSession{Identity: session.Identity{Issuer: "https://idp", Subject: "alice"}, Key: session.Key{key},
			Method: "browser", Revalidated: true, Authenticated: time.Now(), Begun: begun})
	}
	if made, err := sign(1, raised.Add(-5*time.Minute)); !errors.Is(err, session.ErrCutoff) {
		t.Errorf("begun before, finished after: %+v, %v", made, err)
	}
	if _, err := sign(2, raised); err != nil {
		t.Errorf("begun after: %v", err)
	}
	r, _, _ = newRegistry(t)
	made, err := sign(1, time.Now().Add(-10*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if lasts := made.Deadline.Sub(made.Created); lasts > time.Hour || lasts < time.Hour-time.Minute {
		t.Errorf("a sign-in that took ten minutes makes a session of %v, want an hour", lasts)
	}
	if before := time.Duration(made.Validated - made.Born); before < 9*time.Minute {
		t.Errorf("the provider's last word is %v younger than the beginning, want ten minutes", before)
	}
}

// A machine that signs in again keeps its connections.
func TestMachineRenewsWithoutACut(t *testing.T) {
	r, _, takeovers := newRegistry(t)
	first, err := r.Create(t.Context(), aMachine(1, time.Now().Add(10*time.Minute)))
	if err != nil {
		t.Fatal(err)
	}
	conn := session.NewConnection(first.ID)
	if _, _, err := r.Table.Attach(conn); err != nil {
		t.Fatal(err)
	}
	second, err := r.Create(t.Context(), aMachine(1, time.Now().Add(20*time.Minute)))
	if err != nil {
		t.Fatal(err)
	}
	if len(*takeovers) != 1 || conn.Session() != second.ID || second.Supersedes != first.ID || !second.Deadline.After(first.Deadline) {
		t.Errorf("%d takeovers, the connection is of %s, want %s", len(*takeovers), conn.Session().Short(), second.ID.Short())
	}
	if ended, _ := r.Table.Detach(conn); ended != nil {
		t.Errorf("the connection was ended: %+v", ended)
	}
	other := aMachine(1, time.Time{})
	other.Identity.Subject = "another user"
	var e *api.Error
	if _, err := r.Create(t.Context(), other); !errors.As(err, &e) || e.Code != api.CodeForbidden || e.Hint == "" {
		t.Errorf("somebody else with the key of a live session: %v", err)
	}
}

// Clients that share an address share the session that is bound to it. So binding is off by default, and needs one more setting for
// addresses of the Internet.
func TestBindingAnAddressIsRefused(t *testing.T) {
	off, on, public := Settings{}, Settings{BindAddresses: true}, Settings{BindAddresses: true, BindPublic: true}
	for _, tc := range []struct {
		addr string
		s    Settings
		ok   bool
	}{
		{"10.1.2.3", off, false},
		{"127.0.0.1", off, false},
		{"10.1.2.3", Settings{BindPublic: true}, false},
		{"10.1.2.3", on, true},
		{"192.168.0.9", on, true},
		{"127.0.0.1", on, true},
		{"::1", on, true},
		{"fd00::7", on, true},
		{"fe80::7", on, true},
		{"8.8.8.8", on, false},
		{"::ffff:8.8.8.8", on, false},
		{"2001:4860::8888", on, false},
		{"100.64.0.1", on, false}, // shared by a provider's customers (RFC 6598)
		{"8.8.8.8", public, true},
		{"2001:4860::8888", public, true},
	} {
		for _, addrs := range [][]netip.Addr{{netip.MustParseAddr(tc.addr)}, {netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr(tc.addr)}} {
			err := tc.s.checkBindAddrs(addrs)
			var e *api.Error
			if (err == nil) != tc.ok || err != nil && (!errors.As(err, &e) || e.Code != api.CodeForbidden || e.Hint == "") {
				t.Errorf("%v with %+v: %v", addrs, tc.s, err)
			}
		}
	}
	if err := off.checkBindAddrs(nil); err != nil {
		t.Errorf("nothing to bind: %v", err)
	}
}

// A machine's token needs no time of authentication. A token of an issuer where people sign in may be a person's, and needs one.
func TestFreshOfTokens(t *testing.T) {
	r, settings, _ := newRegistry(t)
	changed := time.Now().Add(-time.Minute).Truncate(time.Second)
	w := session.Cutoff{Issuer: "https://ci.example", Subject: "job", Before: session.OriginTime(r.Clock.Boot()), Fresh: session.FreshFrom(changed),
		End: session.End{Reason: session.ReasonProvider, At: time.Now()}}
	if _, _, err := r.Table.Raise(w); err != nil {
		t.Fatal(err)
	}
	for i, tc := range []struct {
		people bool
		at     time.Time
		want   error
	}{
		{false, time.Time{}, nil}, {false, changed, nil}, {false, changed.Add(-time.Second), session.ErrNotFresh},
		{true, time.Time{}, session.ErrNotFresh}, {true, changed, nil}, {true, changed.Add(-time.Second), session.ErrNotFresh},
	} {
		if settings.Issuers = nil; tc.people {
			settings.Issuers = []string{"https://ci.example"}
		}
		n := aMachine(byte(i+1), time.Time{})
		n.Credential, n.Identity.AuthTime = session.Credential{byte(i + 1)}, tc.at
		if _, err := r.Create(t.Context(), n); !errors.Is(err, tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

// Two people who bind the same address cannot use plain listeners from there, and both are told.
func TestBothPeopleLearnThatTheyShareAnAddress(t *testing.T) {
	r, settings, _ := newRegistry(t)
	settings.BindAddresses = true
	a := netip.MustParseAddr("10.0.0.7")
	signIn := func(key byte, who string) session.Session {
		made, err := r.Create(t.Context(), NewSession{Identity: session.Identity{Issuer: "https://idp", Subject: who}, Key: session.Key{key}, BindAddrs: []netip.Addr{a}})
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	alice := signIn(1, "alice")
	if notice := r.NoticeFor(alice); notice != "" {
		t.Errorf("alice alone is told %q", notice)
	}
	for _, who := range []session.Session{alice, signIn(2, "bob")} {
		if notice := r.NoticeFor(who); !strings.Contains(notice, "10.0.0.7 is not allowed on plain listeners: "+
			"several users") {
			t.Errorf("%s is told %q", who.Identity.Subject, notice)
		}
	}
	if _, err := r.Table.ByAddr(a); session.ReasonOf(err) != session.ReasonAddressShared {
		t.Errorf("a connection from there: %v", err)
	}
}

func TestSessionEndsWithItsAuthentication(t *testing.T) {
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	for name, tc := range map[string]struct {
		person, token time.Time
		want          time.Duration // zero: refused
	}{
		"person":           {person: ago(10), want: 20 * time.Minute},
		"a person's token": {token: ago(25), want: 5 * time.Minute},
		"in the future":    {person: ago(-10), want: 30 * time.Minute},
		"too long ago":     {token: ago(31)},
		"machine":          {want: time.Hour},
	} {
		r, settings, _ := newRegistry(t)
		settings.MaxAuthAge = 30 * time.Minute
		n := aMachine(1, time.Time{})
		n.AuthTime = tc.person
		n.Identity.AuthTime = tc.token

		s, err := r.Create(t.Context(), n)
		if got := s.Deadline.Sub(s.Created).Round(time.Minute); got != tc.want {
			t.Errorf("%s: the session lasts %v, want %v (%v)", name, got, tc.want, err)
		}
	}
}
