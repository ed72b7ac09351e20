// SPDX-License-Identifier: Apache-2.0

// Package indexheap implements a heap whose elements track their positions, so any element can be moved or removed
// without a search.
package indexheap

import "container/heap"

// Element is an element of a Heap.
type Element[T any] interface {
	// Before reports whether the element belongs before another one.
	Before(T) bool
	// Index returns the place where the heap keeps the element's position. Only the heap writes to it.
	Index() *int32
}

// Heap has its first element at position 0. The zero value is empty. An element is in one heap at a time. Not safe for concurrent use.
type Heap[T Element[T]] []T

// Push adds an element.
func (h *Heap[T]) Push(e T) { heap.Push((*list[T])(h), e) }

// Pop removes and returns the first element.
func (h *Heap[T]) Pop() T { return heap.Pop((*list[T])(h)).(T) }

// Remove removes an element. Its position is -1 then.
func (h *Heap[T]) Remove(e T) { heap.Remove((*list[T])(h), int(*e.Index())) }

// Fix moves an element to its position after its order has changed.
func (h *Heap[T]) Fix(e T) { heap.Fix((*list[T])(h), int(*e.Index())) }

// list implements heap.Interface.
type list[T Element[T]] []T

func (l list[T]) Len() int           { return len(l) }
func (l list[T]) Less(i, j int) bool { return l[i].Before(l[j]) }

func (l list[T]) Swap(i, j int) {
	l[i], l[j] = l[j], l[i]
	*l[i].Index(), *l[j].Index() = int32(i), int32(j)
}

func (l *list[T]) Push(x any) {
	e := x.(T)
	*e.Index() = int32(len(*l))
	*l = append(*l, e)
}

func (l *list[T]) Pop() any {
	old := *l
	last := len(old) - 1
	e := old[last]
	*e.Index() = -1
	clear(old[last:]) // or the element would stay in memory
	*l = old[:last]
	return e
}
