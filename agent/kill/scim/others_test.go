// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestADeactivationSparesTheFormerOwnerOfAName(t *testing.T) {
	for subjects, setting := range map[bool]func(*ProvisionerConfig){true: bySubject, false: func(*ProvisionerConfig) {}} {
		for _, heirHasSignedIn := range []bool{false, true} {
			n, heir := newNode(t, setting), named(bob, alice.Email)
			first, lives := n.post("Users", aliceJSON), n.signIn(alice)
			n.patch(first, rename("ann@example.com")) // her session keeps the old name
			second := n.post("Users", `{"userName":"alice@example.com","externalId":"00uB"}`)
			if heirHasSignedIn {
				n.signIn(heir)
				n.patch(second, rename(bob.Email))
			}
			n.patch(second, off)
			n.lockedOut(heir)
			if lives() != subjects || n.table.IsSignedIn(issuer, bob.Subject) {
				t.Errorf("her session lives: %t; all sessions: %d", lives(), n.table.Count())
			}
			_, _ = n.create(named(alice, "")) // a refusal must not add her to the lock
			lives = n.signIn(named(alice, "ann@example.com"))
			n.patch(second, off)
			if !lives() {
				t.Error("her session with the new name has ended")
			}
			n.patch(first, off)
			n.lockedOut(named(alice, "ann@example.com"))
			n.patch(second, off)
			n.patch(first, on)
			n.signIn(named(alice, "ann@example.com"))
		}
	}
}

func TestAnHeirWhoSignsInBeforeTheRenameIsDeactivated(t *testing.T) {
	n := newNode(t)
	first, lives := n.post("Users", aliceJSON), n.signIn(named(bob, alice.Email))
	n.patch(first, rename("ann@example.com"))
	n.patch(n.post("Users", `{"userName":"alice@example.com"}`), off)
	n.lockedOut(named(bob, ""))
	if lives() {
		t.Error("his session goes on")
	}
}

func TestANewNameShowsWhichOfTwoHoldersWasRenamed(t *testing.T) {
	n := newNode(t)
	first, _, lives := n.post("Users", aliceJSON), n.signIn(alice), n.signIn(named(bob, alice.Email))
	n.patch(first, rename("ann@example.com"))
	second := n.post("Users", `{"userName":"alice@example.com"}`)
	n.signIn(named(alice, "ann@example.com"))
	n.patch(first, off)
	if lives() {
		t.Error("a session goes on that may be hers")
	}
	n.signIn(named(bob, alice.Email))
	n.patch(second, off)
	n.lockedOut(bob)
}

func TestTheAddressFindsAUserWhoseNameAnotherHasTaken(t *testing.T) {
	n := newNode(t)
	as := func(i session.Identity, name string) session.Identity {
		i.UserName = name
		return i
	}
	user := n.post("Users", `{"userName":"al","emails":[{"value":"alice@example.com"}]}`)
	n.signIn(as(alice, "al"))
	n.signIn(as(alice, "zed"))
	n.signIn(as(bob, "al"))
	n.patch(user, off)
	n.lockedOut(as(alice, "zed"))
}

func TestAChangeOfGroupsChecksAllWhoMayBeTheUser(t *testing.T) {
	n := newNode(t)
	user, _, lives := n.post("Users", aliceJSON), n.signIn(alice), n.signIn(named(bob, alice.Email), "dba")
	n.patch(user, rename("ann@example.com"))
	n.post("Users", `{"userName":"alice@example.com"}`)
	n.signIn(named(alice, "ann@example.com"))
	n.patch(user, `{"op":"remove","path":"groups"}`)
	if lives() {
		t.Error("a session that may be hers was not checked")
	}
}
