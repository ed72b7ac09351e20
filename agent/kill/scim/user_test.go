// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestADeactivationIsALockUntilReactivation(t *testing.T) {
	for name, r := range map[string]struct{ method, body string }{
		"as Entra ID does":     {"PATCH", patchOf(off)},
		"as Okta does":         {"PATCH", patchOf(`{"op":"replace","value":{"active":false}}`)},
		"by PUT":               {"PUT", `{"USERNAME":"alice@example.com","Active":false}`},
		"by its full name":     {"PATCH", patchOf(`{"op":"add","path":"` + schemaUser + `:active","value":false}`)},
		"within its schema":    {"PATCH", patchOf(`{"op":"add","value":{"` + schemaUser + `":{"active":false}}}`)},
		"beside an activation": {"PATCH", patchOf(off, on)},
		"beside a bad name":    {"PATCH", patchOf(rename(`a\nb`), off)},
		"beside a bad path":    {"PATCH", patchOf(`{"op":"add","path":"emails[[","value":1}`, off)},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			user, lives, other := n.post("Users", aliceJSON), n.signIn(alice), n.signIn(bob)
			for range 2 {
				if got := n.must(200, r.method, user, r.body); got["active"] != false || lives() || !other() {
					t.Fatalf("%v; the session lives: %v, that of another: %v", got, lives(), other())
				}
			}
			n.lockedOut(alice)
			n.lockedOut(named(alice, "new@example.com"))
			n.signIn(session.Identity{Issuer: "https://other.example", Subject: alice.Subject, Email: alice.Email})
			n.must(200, "PUT", user, `{"userName":"alice@example.com","active.x":true}`)
			n.lockedOut(alice)
			if got := n.patch(user, on); got["active"] != true {
				t.Errorf("%v", got)
			}
			n.signIn(alice)
			want := []string{"lock alice@example.com by scim/hr", "unlock alice@example.com by scim/hr"}
			if !slices.Equal(n.trail, want) {
				t.Errorf("audit trail: %q", n.trail)
			}
		})
	}
}

func TestWhomADeactivationFinds(t *testing.T) {
	n := newNode(t, bySubject)
	n.post("Users", `{"userName":"aexample@corp.example","externalId":"00uA","active":false}`)
	n.lockedOut(alice)
	n.lockedOut(session.Identity{Issuer: issuer, Subject: "x", UserName: "AExample@corp.example"})
	n.signIn(bob)
}

func TestSCIMLiftsOnlyItsOwnLocks(t *testing.T) {
	n := newNode(t)
	second := &node{t: t, table: n.table}
	c := n.ProvisionerConfig
	c.Name = "second"
	second.Provisioner = n.Service.Provisioner(c)
	user, same := n.post("Users", aliceJSON), second.post("Users", aliceJSON)
	n.patch(user, off)
	second.patch(same, off)
	second.patch(same, on)
	n.lockedOut(alice)
	operators := session.Lock{ID: "abc", Name: alice.Email,
		End: session.End{Reason: session.ReasonLocked, At: time.Now()}}
	if err := n.Orders.Do(t.Context(), kill.Request{Locks: []session.Lock{operators}}).Err; err != nil {
		t.Fatal(err)
	}
	n.patch(user, on)
	n.must(204, "DELETE", user, "")
	n.post("Users", `{"userName":"alice@example.com","externalId":"another"}`)
	if !slices.ContainsFunc(n.table.Locks(), func(l session.Lock) bool { return l.ID == "abc" }) {
		t.Error("the lock of an operator was lifted")
	}
}

func TestARenameWhileInactiveLetsNobodyIn(t *testing.T) {
	n := newNode(t)
	user := n.post("Users", aliceJSON) // who has never signed in
	n.patch(user, off)
	if got := n.patch(user, rename("gone@example.com")); got["active"] != false {
		t.Errorf("%v", got)
	}
	n.lockedOut(named(bob, "gone@example.com"))
	n.lockedOut(alice)
	n.patch(user, on)
	n.signIn(alice)
}

func TestARenameKeepsTheIDAndTheSessions(t *testing.T) {
	n := newNode(t)
	user, lives := n.post("Users", aliceJSON), n.signIn(alice)
	if got := n.patch(user, rename("ann@example.com")); "Users/"+got["id"].(string) != user || !lives() {
		t.Fatalf("%v", got)
	}
	old := n.search("Users", `userName eq "alice@example.com"`)
	if now := n.search("Users", `userName eq "ann@example.com"`); len(old) != 0 || !slices.Equal(now, []string{user}) {
		t.Errorf("by the old name: %q, by the new one: %q", old, now)
	}
	successor := n.post("Users", aliceJSON)
	if successor == user {
		t.Fatal("two users have one ID")
	}
	n.must(409, "PATCH", successor, patchOf(rename("Ann@example.com")))
	for i := range 20 {
		n.patch(user, rename(fmt.Sprint(i, "@example.com")))
	}
	others := n.signIn(named(bob, alice.Email))
	if n.patch(user, off); lives() || !others() {
		t.Errorf("her session from before the renames lives: %v; that of her successor: %v", lives(), others())
	}
}

func TestDeletion(t *testing.T) {
	for name, tc := range map[string]struct {
		first, again string
		subject      bool // external_id: subject
		comesBack    bool
	}{
		"the same user":      {aliceJSON, aliceJSON, false, true},
		"the same subject":   {aliceJSON, `{"userName":"ann@example.com","externalId":"00uA"}`, true, true},
		"another externalId": {aliceJSON, `{"userName":"alice@example.com","externalId":"00uB"}`, false, false},
		"another subject":    {aliceJSON, `{"userName":"alice@example.com","externalId":"00uB"}`, true, false},
		"nothing but a name": {`{"userName":"alice@example.com"}`, `{"userName":"alice@example.com"}`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, func(c *ProvisionerConfig) {
				if tc.subject {
					bySubject(c)
				}
			})
			user, lives := n.post("Users", tc.first), n.signIn(alice)
			if n.must(204, "DELETE", user, ""); lives() || len(n.search("Users", "")) > 0 {
				t.Fatal("the session or the user is left")
			}
			for _, method := range []string{"GET", "PATCH", "DELETE"} {
				n.must(404, method, user, patchOf(on))
			}
			n.lockedOut(alice)
			again := n.post("Users", tc.again)
			if (again == user) != tc.comesBack {
				t.Errorf("first %s, then %s", user, again)
			}
			if n.patch(again, on); tc.comesBack {
				n.signIn(alice)
				return
			}
			n.must(404, "DELETE", user, "")
			n.signIn(named(bob, alice.Email))
			n.lockedOut(alice)
		})
	}
}

func TestANewcomerWhoIsCreatedInactiveGetsTheNameOfADeletedUser(t *testing.T) {
	n := newNode(t)
	n.signIn(alice)
	n.must(204, "DELETE", n.post("Users", aliceJSON), "")
	n.patch(n.post("Users", `{"userName":"alice@example.com","externalId":"00uB","active":false}`), on)
	n.signIn(named(bob, alice.Email))
	n.lockedOut(alice)
}

// A stolen node can leave such records behind.
func TestAForgedRecordStopsNoDeactivation(t *testing.T) {
	for forged, status := range map[string]int{`"name":"nobody"`: 200, `"inactive":true`: 200, `"deleted":true`: 404} {
		n := newNode(t)
		user := n.post("Users", aliceJSON)
		if _, err := n.Answer(fmt.Appendf(nil, `{"put":{"client":"hr","kind":"User","id":%q,"version":%d,%s}}`,
			aliceID, time.Now().Add(time.Hour).UnixNano(), forged)); err != nil {
			t.Fatal(err)
		}
		n.must(status, "PATCH", user, patchOf(off))
		n.lockedOut(alice)
	}
}

// An active user who takes a locked name, or an inactive user's subject under another name, lifts nothing.
func TestANameLiftsNoLock(t *testing.T) {
	n := newNode(t, bySubject)
	n.must(204, "DELETE", n.post("Users", `{"userName":"bob@example.com"}`), "")
	eve := n.post("Users", `{"userName":"eve@example.com"}`)
	for _, op := range []string{rename(bob.Email), off, on} {
		n.patch(eve, op)
	}
	n.lockedOut(bob)
	n.patch(n.post("Users", aliceJSON), off)
	n.must(409, "POST", "Users", aliceJSON)
	n.post("Users", `{"userName":"ann@example.com","externalId":"00uA"}`)
	n.lockedOut(named(alice, "ann@example.com"))
}

// Releases that stored no users gave out these IDs.
func TestIDsOfEarlierReleases(t *testing.T) {
	const found, created = "Users/WyJhbGljZUBleGFtcGxlLmNvbSIsIiJd", "Users/WyJib2JAZXhhbXBsZS5jb20iLCIwMHVCIl0"
	n := newNode(t, bySubject)
	if got := n.must(200, "GET", found, ""); got["userName"] != alice.Email || got["active"] != true {
		t.Errorf("%v", got)
	}
	n.must(200, "PUT", found, `{"userName":"ann@example.com","externalId":"00uA"}`)
	if got := n.search("Users", `externalId eq "00uA"`); !slices.Equal(got, []string{found}) {
		t.Errorf("found %q", got)
	}
	for path, user := range map[string]session.Identity{found: alice, created: bob} {
		n.patch(path, off)
		n.lockedOut(named(user, "other@example.com"))
		n.patch(path, on)
		n.signIn(user)
	}
}

func TestAnUnconfirmedDeactivationCanBeRepeated(t *testing.T) {
	inactive := strings.Replace(aliceJSON, "true", "false", 1)
	for _, r := range []struct {
		method, body string
		status       int
	}{{"PATCH", patchOf(off), 200}, {"DELETE", "", 204}, {"POST", inactive, 201}} {
		for _, fault := range []string{"unconfirmed", "silent", "behind"} {
			t.Run(r.method+" "+fault, func(t *testing.T) {
				a, b := newPair(t)
				path := "Users"
				if r.method != "POST" {
					path = b.post("Users", aliceJSON)
				}
				lives := a.signIn(alice)
				faults := map[string]*error{"unconfirmed": &a.unconfirmed, "silent": &a.askErr, "behind": &a.notReady}
				*faults[fault] = errors.New("down")
				a.losesLocks = true
				for range 3 {
					a.must(503, r.method, path, r.body)
				}
				if a.lockedOut(alice); lives() {
					t.Error("the session lives")
				}
				a.unconfirmed, a.askErr, a.notReady, a.losesLocks = nil, nil, nil, false
				a.must(r.status, r.method, path, r.body)
				if b.lockedOut(alice); len(a.table.Locks()) != 1 {
					t.Errorf("locks: %+v", a.table.Locks())
				}
			})
		}
	}
}

func TestAnUnlockOnItsWay(t *testing.T) {
	for op, locked := range map[string]bool{off: true, `{"op":"add","path":"displayName","value":"A"}`: false} {
		a, b := newPair(t)
		user := a.post("Users", aliceJSON)
		a.patch(user, off)
		b.losesLocks = true
		b.patch(user, on)
		a.patch(user, op)
		for _, w := range b.table.Cutoffs() {
			if _, _, err := a.table.Raise(w); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(a.table.CheckLocks(alice), b.table.CheckLocks(alice)); (err != nil) != locked {
			t.Errorf("after %s: %v", op, err)
		}
	}
}

func TestADeactivationKnowsARenameThatItsNodeMissed(t *testing.T) {
	a, b := newPair(t)
	user := a.post("Users", aliceJSON)
	a.link(nil)
	a.patch(user, rename("ann@example.com"))
	b.patch(user, off)
	b.lockedOut(named(alice, "ann@example.com"))
}

func TestANodeThatIsBehindDeniesNoUser(t *testing.T) {
	a, b := newNode(t), newNode(t)
	user := a.post("Users", aliceJSON)
	b.link(a)
	b.askErr = errors.New("silent")
	b.must(503, "GET", "Users", "")
	b.must(503, "POST", "Users", aliceJSON)
	b.askErr = nil
	if got := b.search("Users", `userName eq "alice@example.com"`); !slices.Equal(got, []string{user}) {
		t.Errorf("found %q", got)
	}
}

func TestConcurrentRequests(t *testing.T) {
	n := newNode(t)
	for _, r := range [][3]string{{"POST", "Users", aliceJSON}, {"PATCH", "Users/" + aliceID, patchOf(off)}} {
		var requests sync.WaitGroup
		for range 8 {
			requests.Go(func() { n.send(r[0], r[1], r[2]) })
		}
		requests.Wait()
	}
	if users := n.search("Users", ""); len(users) != 1 || len(n.table.Locks()) != 1 {
		t.Errorf("users %q, locks %+v", users, n.table.Locks())
	}
}

func TestTheLocksOfAClientAreLimited(t *testing.T) {
	n := newNode(t)
	end := session.End{Reason: session.ReasonLocked, At: time.Now()}
	for i := range maxLockLoad {
		l := session.Lock{ID: fmt.Sprintf("hr.%d.x", i), Name: fmt.Sprint(i), End: end}
		n.table.RestoreCutoff(l.Cutoffs(n.table.Origin(), n.cfg.Clock.Boot())[0])
	}
	user, lives := n.post("Users", aliceJSON), n.signIn(alice)
	if n.must(503, "PATCH", user, patchOf(off)); lives() || len(n.locksOf(n.key("User", user[len("Users/"):]))) > 0 {
		t.Error("want the session ended, and no further lock")
	}
}

func TestRefusedUserRequests(t *testing.T) {
	n := newNode(t)
	user, lives := n.post("Users", aliceJSON), n.signIn(alice)
	for _, tc := range []struct {
		status             int
		method, path, body string
	}{
		{404, "PATCH", "Users/x", patchOf(off)},
		{404, "DELETE", "Users/" + encodeID(alice.Email), ""},
		{404, "DELETE", "Users/" + encodeID("", ""), ""},
		{404, "DELETE", "Users/" + encodeID("", "ignored"), ""},
		{404, "DELETE", "Users/" + encodeID(alice.Email, "", "", "1"), ""},
		{404, "DELETE", user + "=", ""},
		{404, "POST", "Bulk", `{}`},
		{404, "POST", "Users/.search", `{}`},
		{409, "POST", "Users", `{"userName":"ALICE@example.com"}`},
		{409, "POST", "Users", `{"userName":"alice@example.com","externalId":"x","active":false}`},
		{400, "POST", "Users", `{"externalId":"ignored","active":false}`},
		{400, "POST", "Users", `{"userName":1,"active":false}`},
		{400, "POST", "Users", `{"userName":"a\nb"}`},
		{400, "POST", "Users", `{"userName":"` + strings.Repeat("a", 513) + `"}`},
		{400, "POST", "Users", `{"userName":"a","active":false,"Active":true}`},
		{400, "POST", "Users", `{"userName":"a","active":false,"` + schemaUser + `:active":true}`},
		{400, "POST", "Users", `{"userName":"a","active":false,"` + schemaUser + `":{"active":true}}`},
		{400, "POST", "Users", `{"userName":"a","active":null}`},
		{400, "POST", "Users", `[]`},
		{400, "PUT", user, `{"userName":"a","active":0}`},
		{400, "PUT", user, ``},
		{413, "PUT", user, strings.Repeat(" ", maxBody+1)},
		{400, "PATCH", user, patchOf(`{"op":"replace","path":"active","value":"no"}`)},
		{400, "PATCH", user, patchOf(`{"op":"remove","path":"active"}`)},
		{400, "PATCH", user, patchOf(`{"op":"replace","path":"active"}`)},
		{400, "PATCH", user, patchOf(`{"op":"remove"}`)},
		{400, "PATCH", user, patchOf(`{"op":"test","path":"active","value":false}`)},
		{400, "PATCH", user, patchOf(rename(`a\nb`))},
		{400, "PATCH", user, patchOf()},
		{400, "PATCH", user, patchOf(slices.Repeat([]string{off}, maxAttributes+1)...)},
		{400, "PATCH", user, `{"Operations":[],"operations":[]}`},
	} {
		if e := n.must(tc.status, tc.method, tc.path, tc.body); e["status"] != fmt.Sprint(tc.status) ||
			e["detail"] == "" {
			t.Errorf("%+v: %v", tc, e)
		}
	}
	if !lives() || len(n.table.Locks()) > 0 {
		t.Error("a refused request had an effect")
	}
}
