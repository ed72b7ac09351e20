// SPDX-License-Identifier: Apache-2.0

package session

import (
	"math/rand/v2"
	"testing"
)

func TestKeysWithTheSameHashStayApart(t *testing.T) {
	index, want := newKeyIndex(), map[Key]*entry{}
	index.hash = func(k Key) uint64 { return uint64(k[0] % 2) }
	var entries []*entry
	for i := range 12 {
		entries = append(entries, &entry{key: numberedKey(i / 2)})
	}
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 2000 {
		if e := entries[random.IntN(len(entries))]; random.IntN(2) == 0 {
			index.put(e)
			want[e.key] = e
		} else if index.remove(e); want[e.key] == e {
			delete(want, e.key)
		}
		for _, e := range entries {
			if got := index.get(e.key); got != want[e.key] {
				t.Fatalf("step %d, key %d: %p, want %p", step, e.key[0], got, want[e.key])
			}
		}
	}
}
