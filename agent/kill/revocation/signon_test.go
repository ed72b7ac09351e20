// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A provider that reports one session of a sign-on means all of them, but not those of the user's other devices.
func TestEndSignOn(t *testing.T) {
	r, _ := newRevoker(t)
	now := time.Now().Truncate(time.Second)
	made := map[string]session.ID{}
	for i, s := range []struct {
		name, issuer, subject, sid string
		at                         time.Time
	}{
		{"named", "https://saml", "alice", "i1", now}, {"same sign-on", "https://saml", "alice", "i2", now}, {"other device", "https://saml", "alice", "i3", now.Add(-time.Hour)},
		{"other user", "https://saml", "bob", "i4", now}, {"other provider", "https://other", "alice", "i1", now}, {"no time", "https://saml", "alice", "i5", time.Time{}},
		{"a second off", "https://saml", "alice", "i7", now.Add(-time.Second)},
		{"soon after", "https://saml", "alice", "i8", now.Add(3 * time.Second)},
	} {
		created, err := r.Table.Create(session.Session{Key: session.Key{100, byte(i)}, SID: s.sid,
			Identity: session.Identity{Issuer: s.issuer, Subject: s.subject, AuthTime: s.at}}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		made[s.name] = created.ID
	}
	// The user of the named session has authenticated again, and so has another auth_time now.
	again, err := r.Table.Create(session.Session{Key: session.Key{100, 0}, SID: "i6", Supersedes: made["named"],
		Identity: session.Identity{Issuer: "https://saml", Subject: "alice", AuthTime: now.Add(time.Minute)}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	made["again"] = again.ID
	end := session.End{Reason: session.ReasonProvider}
	if _, err := r.End(t.Context(), session.Match{Issuer: "https://saml", SID: "i6"}, end); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		sid   string
		ended int
	}{{"i6", 2}, {"i5", 0}, {"unknown", 0}} {
		if n, err := r.EndSignOn(t.Context(), session.Match{Issuer: "https://saml", SID: tc.sid}, end); n != tc.ended || err != nil {
			t.Errorf("%s: %d ended, %v", tc.sid, n, err)
		}
	}
	for name, id := range made {
		if _, err := r.Table.ByID(id); (err != nil) != slices.Contains([]string{"named", "same sign-on", "a second off", "again"}, name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
