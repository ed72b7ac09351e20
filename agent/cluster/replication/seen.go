// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"hash/maphash"
	"sync"
)

// seen remembers the latest broadcasts, in two generations.
type seen struct {
	seed maphash.Seed

	mu       sync.Mutex
	now, old map[uint64]bool
}

const seenSize = 16_384

func newSeen() *seen { return &seen{seed: maphash.MakeSeed(), now: map[uint64]bool{}} }

// add adds a message, and reports whether it is new.
func (s *seen) add(message []byte) bool {
	hash := maphash.Bytes(s.seed, message)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now[hash] || s.old[hash] {
		return false
	}
	if len(s.now) >= seenSize {
		s.now, s.old = map[uint64]bool{}, s.now
	}
	s.now[hash] = true
	return true
}
