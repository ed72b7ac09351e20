// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"bytes"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestNoBeginningOfAChainIsARenewal(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, next := ca.For(t, "a.test"), ca.For(t, "a.test")
	inUse, whole := Pair{old.Full(), old.Key}, bytes.TrimSpace(next.Full())
	for n := range len(whole) + 1 {
		if err := (Pair{whole[:n], next.Key}).CheckRenewal(inUse, time.Now()); (err == nil) != (n == len(whole)) {
			t.Fatalf("%d of %d bytes: %v", n, len(whole), err)
		}
	}
}

func TestCheckRenewal(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	old, next := ca.For(t, "a.test"), ca.For(t, "a.test")
	rootless := selfsigned.Chain(next.Leaf, next.Intermediate)
	for name, tc := range map[string]struct {
		old, next []byte
		later     time.Duration
		ok        bool
	}{
		"without the root, as before":  {selfsigned.Chain(old.Leaf, old.Intermediate), rootless, 0, true},
		"shorter, but up to the root":  {selfsigned.Chain(old.Full(), old.Root), next.Full(), 0, true},
		"with its key and some text":   {old.Full(), selfsigned.Chain(next.Key, next.Full(), []byte("end\n")), 0, true},
		"longer than before, but cut":  {old.Leaf, next.Full()[:len(rootless)+100], 0, false},
		"cut in the line of its start": {old.Leaf, next.Full()[:len(rootless)+3], 0, false},
		"another key's":                {old.Full(), old.Full(), 0, false},
		"expired":                      {old.Full(), next.Full(), 2 * time.Hour, false},
		"not valid yet":                {old.Full(), next.Full(), -2 * time.Hour, false},
	} {
		err := Pair{tc.next, next.Key}.CheckRenewal(Pair{tc.old, old.Key}, time.Now().Add(tc.later))
		if (err == nil) != tc.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
