// SPDX-License-Identifier: Apache-2.0

package indexheap

import (
	"math/rand/v2"
	"testing"
)

type number struct {
	value int
	index int32
}

func (n *number) Before(other *number) bool { return n.value < other.value }
func (n *number) Index() *int32             { return &n.index }

// TestHeap adds, moves and removes elements in any order. The rest comes out in order, and each element knows its position at all times.
func TestHeap(t *testing.T) {
	var h Heap[*number]
	check := func() {
		t.Helper()
		for i, n := range h {
			if int(n.index) != i {
				t.Fatalf("the element at %d believes to be at %d", i, n.index)
			}
		}
	}
	for range 200 {
		h.Push(&number{value: rand.IntN(100)})
		check()
	}
	for range 100 {
		n := h[rand.IntN(len(h))]
		n.value = rand.IntN(100)
		h.Fix(n)
		check()
		n = h[rand.IntN(len(h))]
		h.Remove(n)
		check()
		if n.index != -1 {
			t.Fatalf("a removed element believes to be at %d", n.index)
		}
	}
	if len(h) != 100 {
		t.Fatalf("%d elements, want 100", len(h))
	}
	for last := 0; len(h) > 0; {
		n := h.Pop()
		if n.value < last || n.index != -1 {
			t.Fatalf("%+v after %d", n, last)
		}
		last = n.value
		check()
	}
}
