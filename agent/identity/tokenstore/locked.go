// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"fmt"
	"maps"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/session"
)

// After a reboot the store has a new key. The stored grants are locked until the cluster returns the earlier one.

// maxUnlocking is how many grants are written at the same time. They share the disk's transactions.
const maxUnlocking = 512

// UsefulFor returns how long the sessions of the store can live without it. Zero means that it has no tokens.
func (s *Store) UsefulFor() (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		timeout := e.Provider.Revalidation().Timeout()
		if timeout == 0 {
			return math.MaxInt64
		}
		longest = max(longest, timeout+timeout/10) // other nodes wait a little longer than this one
	}
	return longest
}

// Unlock is Load for the locked grants that an earlier key opens. It stores them under the present key. After an error
// some stay locked. Calls of Unlock and DropLocked must not overlap.
func (s *Store) Unlock(key []byte) (orphaned []session.ID, err error) {
	earlier, err := newAEAD(key)
	if err != nil {
		return nil, fmt.Errorf("unlock tokens: %w", err)
	}

	s.mu.Lock()
	locked := maps.Clone(s.locked)
	maps.DeleteFunc(locked, func(id session.ID, _ []byte) bool { return s.entries[id] != nil }) // see Discard
	s.mu.Unlock()

	var writers errgroup.Group
	writers.SetLimit(maxUnlocking)
	for id, encrypted := range locked {
		plain, err := earlier.Open(nil, nil, encrypted, id[:])
		if err != nil {
			continue // from yet another boot
		}
		encrypted = s.aead.Seal(nil, nil, plain, id[:])
		clear(plain)

		writers.Go(func() error {
			// The disk comes first. Afterwards a refresh can store newer tokens at any time.
			if err := s.cfg.Disk.PutTokens(id, encrypted); err != nil {
				return fmt.Errorf("unlock tokens: %w", err)
			}
			isOrphan := s.load(id, encrypted, false)

			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.locked, id)
			if isOrphan {
				orphaned = append(orphaned, id)
			}
			return nil
		})
	}

	err = writers.Wait()
	return orphaned, err
}

// DropLocked deletes the grants that are still locked.
func (s *Store) DropLocked() {
	s.mu.Lock()
	locked := s.locked
	s.locked = map[session.ID][]byte{}
	maps.DeleteFunc(locked, func(id session.ID, _ []byte) bool { return s.entries[id] != nil })
	s.mu.Unlock()

	for id := range locked {
		s.cfg.Log.Warn("tokens dropped: no other node returned their key", "session", id)
		s.cfg.Counts.Inc(EventTokensLost)
		s.deleteStored(id)
	}
}
