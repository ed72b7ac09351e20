// SPDX-License-Identifier: Apache-2.0

package scim

import (
	paths "path"
	"testing"
)

// The directory's userName is not in the provider's tokens, but the address is.
func TestDeactivationByAddress(t *testing.T) {
	const emails = `"emails":[{"value":"other@example.com"},{"value":"alice@example.com","primary":true}]}`
	n := newNode(t)
	user, lives, other := n.post("Users", `{"userName":"a17",`+emails), n.signIn(alice), n.signIn(bob)
	if n.patch(user, off); lives() || !other() {
		t.Fatalf("the session lives: %v, that of another: %v", lives(), other())
	}
	n.lockedOut(alice)
	n.patch(user, on)
	lives = n.signIn(alice)

	n.post("Users", `{"userName":"a18",`+emails)
	if n.patch(user, off); !lives() {
		t.Error("an address that two active users have has ended a session")
	}
}

func TestRemovalFromAGroupByAddress(t *testing.T) {
	n := newNode(t)
	n.admitting = []string{"dba"}
	user := n.post("Users", `{"userName":"a17","emails":[{"value":"alice@example.com"}]}`)
	group, lives, other := n.post("Groups", `{"displayName":"dba"}`), n.signIn(alice, "dba"), n.signIn(bob, "dba")
	n.patch(group, `{"op":"remove","path":"members","value":[{"value":"`+paths.Base(user)+`"}]}`)
	if lives() || !other() {
		t.Errorf("the session lives: %v, that of another: %v", lives(), other())
	}
}
