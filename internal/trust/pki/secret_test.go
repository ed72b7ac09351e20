// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"errors"
	"os"
	"testing"
)

const testSecret = "0123456789abcdef0123456789abcdef"

// Another root would change the cluster's ID, and void its tokens.
func TestDerivedRootNeverChanges(t *testing.T) {
	root, _, err := deriveRoot(testSecret)
	if err != nil {
		t.Fatal(err)
	}
	if got := hashOf(root.Certificate); got != "10fc0b673a7635464357f0b81d481b8f993609554a7860964b84049d2e143470" {
		t.Errorf("the root has the hash %s", got)
	}
}

func TestJoinBySecretKeepsOnlyItsOwnKey(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name, secret   string
		copied, newKey bool
		refusal        error
	}{
		{name: "new", secret: testSecret, newKey: true},
		{name: "restarted", secret: testSecret},
		{name: "copied", secret: testSecret, copied: true, newKey: true},
		{name: "refused", secret: testSecret + "2", refusal: errors.New("full disk")},
		{name: "another secret", secret: testSecret + "2", newKey: true},
	} {
		i, err := Open(Config{Dir: dir, Name: "a", Hosts: func() []string { return []string{"a"} }})
		if err != nil {
			t.Fatal(err)
		}
		old := i.ID()
		err = i.JoinBySecret(nil, step.secret, step.copied, func() error { return step.refusal })
		if err != step.refusal || (i.ID() != old) != step.newKey || i.Was(old) != (step.newKey && !step.copied) {
			t.Errorf("%s: %v; the ID is %s and was %s (%v)", step.name, err, i.ID(), old, i.Was(old))
		}
		if !i.Status().Authority || i.Gateway() == nil {
			t.Errorf("%s: %+v", step.name, i.Status())
		}
	}
}
