// SPDX-License-Identifier: Apache-2.0

// Package quota limits what clients can use before they authenticate: Slots limits work in progress, and FailureLimit
// limits failed attempts. Both count per network, so one network can't lock out clients from others. The package also
// maintains a reserve of file descriptors.
package quota

import (
	"cmp"
	"container/list"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Limits says how many slots there are.
type Limits struct {
	Total int
	// PerSource is for one source: see SourceOf. Larger IPv6 networks have more: a /56 four times as many, a /48 sixteen times.
	PerSource int
	// Grace is how long a holder can keep its slot if it is wanted by a client whose network holds as many. Without it, clients that come
	// at the same time would evict each other before any of them is done.
	Grace time.Duration
}

// ipv6Networks are the networks that one IPv6 user can own, the largest first, and how many times PerSource they can hold.
var ipv6Networks = []struct{ bits, factor int }{{48, 16}, {56, 4}, {64, 1}}

// SourceOf returns the network by which a client is counted: an IPv4 address, or an IPv6 /64. All invalid addresses are one source.
func SourceOf(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	return prefix(a, min(a.BitLen(), 64))
}

func prefix(a netip.Addr, bits int) netip.Prefix {
	p, _ := a.Prefix(bits) // fails only for the zero Addr, with the zero Prefix
	return p
}

// Slots is a limited number of slots. If all are in use, the network that holds the most loses its oldest one to a new client. It is
// safe for concurrent use.
type Slots[T any] struct {
	limits Limits
	now    func() time.Time

	mu       sync.Mutex
	order    list.List // of *Slot[T], the oldest first
	networks map[netip.Prefix]*network
}

// network counts the slots of one network.
type network struct {
	prefix      netip.Prefix
	held, limit int
}

// Slot belongs to its holder until the holder releases it or is evicted.
type Slot[T any] struct {
	Holder T

	slots    *Slots[T]
	since    time.Time
	networks []*network    // of the holder, the largest first
	element  *list.Element // in slots.order; nil when the slot is no longer held
}

// NewSlots returns free slots. If now is nil, it is time.Now.
func NewSlots[T any](l Limits, now func() time.Time) *Slots[T] {
	if now == nil {
		now = time.Now
	}
	return &Slots[T]{limits: l, now: now, networks: map[netip.Prefix]*network{}}
}

// Acquire returns a slot for a client, or nil if there is none. If another holder is evicted for it, Acquire also returns the slot of that
// one, and the caller must end what it does.
func (s *Slots[T]) Acquire(client netip.Addr, holder T) (slot, evicted *Slot[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	networks := s.networksOf(client)
	if scope, full := s.fullLocked(networks); full {
		if evicted = s.victimLocked(networks, scope); evicted == nil {
			return nil, nil
		}
		evicted.removeLocked()
	}
	return s.addLocked(networks, holder), evicted
}

// AcquireFree is Acquire without evictions.
func (s *Slots[T]) AcquireFree(client netip.Addr, holder T) *Slot[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	networks := s.networksOf(client)
	if _, full := s.fullLocked(networks); full {
		return nil
	}
	return s.addLocked(networks, holder)
}

// Len returns the number of slots that are held.
func (s *Slots[T]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.order.Len()
}

// networksOf returns the networks of a client. Those without slots are not in s.networks yet.
func (s *Slots[T]) networksOf(a netip.Addr) []*network {
	find := func(p netip.Prefix, factor int) *network {
		if n := s.networks[p]; n != nil {
			return n
		}
		return &network{prefix: p, limit: factor * s.limits.PerSource}
	}
	a = a.Unmap().WithZone("")
	if !a.Is6() {
		return []*network{find(SourceOf(a), 1)}
	}
	list := make([]*network, 0, len(ipv6Networks))
	for _, n := range ipv6Networks {
		list = append(list, find(prefix(a, n.bits), n.factor))
	}
	return list
}

// fullLocked reports whether there is no free slot for a client of these networks. Scope is the smallest network that has reached its
// limit, or nil if all slots are in use.
func (s *Slots[T]) fullLocked(networks []*network) (scope *network, full bool) {
	for _, n := range networks {
		if n.held >= n.limit {
			scope = n
		}
	}
	return scope, scope != nil || s.order.Len() >= s.limits.Total
}

// victimLocked returns the slot that a new client may take over, or nil. It looks at all slots, which takes 15 microseconds for a thousand.
func (s *Slots[T]) victimLocked(client []*network, scope *network) *Slot[T] {
	var victim *Slot[T]
	for e := s.order.Front(); e != nil; e = e.Next() {
		slot := e.Value.(*Slot[T])
		if (scope == nil || slices.Contains(slot.networks, scope)) && (victim == nil || compare(slot.networks, victim.networks) > 0) {
			victim = slot
		}
	}
	if victim == nil || !holdsMore(victim.networks, client) && s.now().Sub(victim.since) < s.limits.Grace {
		return nil
	}
	return victim
}

// level returns the network with the size of ipv6Networks[i]. An IPv4 address counts as a network of each size.
func level(networks []*network, i int) *network { return networks[min(i, len(networks)-1)] }

// compare compares two clients by how much their networks hold, the largest networks first.
func compare(a, b []*network) int {
	for i := range ipv6Networks {
		if c := cmp.Compare(level(a, i).held, level(b, i).held); c != 0 {
			return c
		}
	}
	return 0
}

// holdsMore reports whether the holder's network would still hold as much as the client's after the client has taken over a slot.
func holdsMore(holder, client []*network) bool {
	for i := range ipv6Networks {
		if a, b := level(holder, i), level(client, i); a != b {
			return a.held > b.held+1
		}
	}
	return false
}

func (s *Slots[T]) addLocked(networks []*network, holder T) *Slot[T] {
	slot := &Slot[T]{Holder: holder, slots: s, since: s.now(), networks: networks}
	slot.element = s.order.PushBack(slot)
	for _, n := range networks {
		n.held++
		s.networks[n.prefix] = n
	}
	return slot
}

func (s *Slot[T]) removeLocked() {
	s.slots.order.Remove(s.element)
	s.element = nil
	for _, n := range s.networks {
		if n.held--; n.held == 0 {
			delete(s.slots.networks, n.prefix)
		}
	}
}

// Release frees the slot. It does nothing if the slot is no longer held.
func (s *Slot[T]) Release() {
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	if s.element != nil {
		s.removeLocked()
	}
}

// Renew makes the slot the newest one, because its holder has made progress.
func (s *Slot[T]) Renew() {
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	if s.element != nil {
		s.since = s.slots.now()
		s.slots.order.MoveToBack(s.element)
	}
}
