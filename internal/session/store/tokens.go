// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// PutTokens implements tokenstore.Disk. The tokens are encrypted.
func (s *Store) PutTokens(id session.ID, encrypted []byte) error {
	s.mu.Lock()
	s.gone.tokens = slices.DeleteFunc(s.gone.tokens, func(gone session.ID) bool { return gone == id })
	s.mu.Unlock()
	return s.batch(func(tx *bbolt.Tx) error { return tx.Bucket(bucketTokens).Put(id[:], encrypted) })
}

// DeleteTokensSoon implements tokenstore.Disk.
func (s *Store) DeleteTokensSoon(id session.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone.tokens = append(s.gone.tokens, id)
	s.flushSoon()
}

// LoadTokens implements tokenstore.Disk.
func (s *Store) LoadTokens() (map[session.ID][]byte, error) {
	list := map[session.ID][]byte{}
	err := s.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketTokens).ForEach(func(k, b []byte) error {
			if len(k) != len(session.ID{}) {
				return fmt.Errorf("%w: tokens with a key of %d bytes", ErrCorrupt, len(k))
			}
			list[session.ID(k)] = bytes.Clone(b)
			return nil
		})
	})
	if err != nil {
		return nil, damaged(s.db.Path(), err)
	}
	return list, nil
}
