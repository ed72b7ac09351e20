// SPDX-License-Identifier: Apache-2.0

// Package counter counts events by name, for metrics and tests.
package counter

import (
	"fmt"
	"maps"
	"sync"
)

// Set has the counts of events. The zero value is ready, and a nil Set counts nothing. It is safe for concurrent use.
// Names must come from a fixed list, because a Set forgets none.
type Set struct {
	mu     sync.Mutex
	counts map[string]int
	parts  map[string]*Set
}

// Inc counts one event.
func (s *Set) Inc(event string) { s.Add(event, 1) }

// Add counts n events.
func (s *Set) Add(event string, n int) {
	if s == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]int{}
	}
	s.counts[event] += n
}

// Part returns the Set for the events of one part, which are counted separately.
func (s *Set) Part(name string) *Set {
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parts == nil {
		s.parts = map[string]*Set{}
	}
	if s.parts[name] == nil {
		s.parts[name] = &Set{}
	}
	return s.parts[name]
}

// Of returns the count of an event.
func (s *Set) Of(event string) int { return s.All()[event] }

// All returns a copy of the counts, without those of the parts.
func (s *Set) All() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// Parts returns the parts by name.
func (s *Set) Parts() map[string]*Set {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.parts)
}

// String shows the counts, without those of the parts.
func (s *Set) String() string { return fmt.Sprint(s.All()) }
