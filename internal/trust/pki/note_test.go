// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	removedNode = Removal{Node: strings.Repeat("a", 32), Name: "removed"}
	otherMember = Removal{Node: strings.Repeat("b", 32), Name: "member"}
)

// wantWarnings restarts a node, and checks which nodes may still serve.
func wantWarnings(t *testing.T, i *Identity, want ...string) *Identity {
	t.Helper()
	i = open(t, i.cfg.Dir, "a", &clock{time.Now()})

	var got []string
	for _, r := range i.MayServe() {
		got = append(got, r.Name)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the node warns of %q, want %q", got, want)
	}
	return i
}

// A write that fails leaves the same files as a crash before it.
func TestAnInterruptedResetLosesNoWarning(t *testing.T) {
	for _, file := range []string{removalsFile, stateFile} {
		i := found(t, "a", &clock{time.Now()})
		_, err := i.AddNote(NoteMayServe, removedNode.Node, removedNode.Name)
		must(t, err)

		path := filepath.Join(i.cfg.Dir, file)
		must(t, os.Rename(path, path+".kept"))
		must(t, os.Mkdir(path, 0o700))
		if i.NewRootWithout([]Removal{otherMember}) == nil {
			t.Fatalf("the reset has not written %s", file)
		}
		must(t, os.Remove(path))
		must(t, os.Rename(path+".kept", path))
		i = wantWarnings(t, i, "removed")

		must(t, i.NewRootWithout([]Removal{otherMember}))
		wantWarnings(t, i, "member", "removed")
	}
}

func TestANewSecretLosesNoWarning(t *testing.T) {
	i := open(t, t.TempDir(), "a", &clock{time.Now()})
	prepared := func() error { return nil }
	must(t, i.JoinBySecret(nil, testSecret, false, prepared))
	_, err := i.AddNote(NoteMayServe, removedNode.Node, removedNode.Name)
	must(t, err)

	crash := errors.New("a crash after the list of members was deleted")
	err = i.JoinBySecret([]Removal{otherMember}, testSecret+"2", false, func() error { return crash })
	if err != crash {
		t.Fatal(err)
	}
	i = wantWarnings(t, i, "removed")

	must(t, i.JoinBySecret(nil, testSecret+"2", false, prepared))
	wantWarnings(t, i, "member", "removed")
}

func TestOnlyTheOwnerOfAKeyRetiresIt(t *testing.T) {
	c := &clock{time.Now()}
	a := found(t, "a", c)
	b := join(t, a, "b", c)

	var earlier []string
	for range 2 {
		earlier = append(earlier, b.ID())
		must(t, b.Join(t.Context(), token(t, a, 1), dialTo(t, a), nobody))
	}
	b = open(t, b.cfg.Dir, "b", c)
	for _, id := range earlier {
		if got, err := RetiredID(b.ProofOfRetirement(id)); got != id {
			t.Errorf("the proof for %s is about %q: %v", id, got, err)
		}
	}

	other, err := a.SignStatement([]byte("a record"))
	must(t, err)
	forged, err := b.SignStatement([]byte(retiredText))
	must(t, err)
	forged.Certificate = other.Certificate
	for _, s := range []Statement{other, forged} {
		proof, _ := json.Marshal(s)
		if id, err := RetiredID(proof); err == nil {
			t.Errorf("%q retires %s", s.Data, id)
		}
	}

	original := b.ID()
	must(t, b.JoinAsCopy(t.Context(), token(t, a, 1), dialTo(t, a), nobody))
	if b.ProofOfRetirement(original) != nil {
		t.Error("a copy retires the key of its original")
	}
}

// A removed node has the note about itself. If it founds a cluster, it is a member of that.
func TestAResetDropsTheWarningAboutTheNodeItself(t *testing.T) {
	i := found(t, "a", &clock{time.Now()})
	_, err := i.AddNote(NoteMayServe, i.ID(), "a")
	must(t, err)

	must(t, i.NewRootWithout([]Removal{otherMember}))
	wantWarnings(t, i, otherMember.Name)
}
