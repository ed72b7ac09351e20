// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// To write the end into each session of a large order would rewrite most pages of the file. So the order is first stored
// as a few lists of IDs. Run then moves one list a second into its sessions. Load knows both forms.

// endsPerList keeps the transaction that moves a list short, because sign-ins and kills wait for it.
const endsPerList = 2048

// moveDelay lets an order finish before its lists are moved.
const moveDelay = 5 * time.Second

var bucketEnds = []byte("end-lists")

// endList is an entry of bucketEnds.
type endList struct {
	End session.End `json:"end"`
	IDs []byte      `json:"ids"` // joined
}

// SaveEnds stores the end of many sessions, and returns when it is on the disk. Unlike Save, it fails on a full disk.
func (s *Store) SaveEnds(ids []session.ID, end session.End) error {
	ids = slices.Clone(ids)
	slices.SortFunc(ids, func(a, b session.ID) int { return bytes.Compare(a[:], b[:]) }) // so a list changes few pages
	s.moveFrom.Store(int64(s.cfg.Clock.Boot().Add(moveDelay)))
	defer s.flushSoon()
	return s.write(s.batch, true, func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(bucketEnds)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(ids, endsPerList) {
			list := endList{End: end}
			for _, id := range part {
				list.IDs = append(list.IDs, id[:]...)
			}
			n, numberErr := bucket.NextSequence()
			err = errors.Join(err, numberErr, bucket.Put(binary.BigEndian.AppendUint64(nil, n), encodeEntry(list)))
		}
		return err
	})
}

// listedEnds returns the ended sessions of the oldest lists, and the keys of those lists. It leaves out the sessions
// that have an end in the file.
func (s *Store) listedEnds(lists int) (ended []session.Session, keys [][]byte, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(bucketEnds)
		if bucket == nil {
			return nil
		}
		c := bucket.Cursor()
		for key, entry := c.First(); key != nil && len(keys) < lists; key, entry = c.Next() {
			var list endList
			if err := decodeEntry(entry, &list); err != nil {
				return err
			}
			for ids := list.IDs; len(ids) >= idSize; ids = ids[idSize:] {
				v, err := s.get(tx, session.ID(ids))
				if err != nil {
					return err
				}
				if v.Ended == nil {
					v.Ended = &list.End
					ended = append(ended, v)
				}
			}
			keys = append(keys, bytes.Clone(key))
		}
		return nil
	})
	if err != nil {
		return nil, nil, damaged(s.db.Path(), err)
	}
	return ended, keys, nil
}

const idSize = len(session.ID{})

// moveEnds moves one list, if that is due.
func (s *Store) moveEnds() error {
	if int64(s.cfg.Clock.Boot()) < s.moveFrom.Load() {
		s.flushSoon()
		return nil
	}
	return s.moveLists(1)
}

// moveLists writes the ends of the oldest lists into their sessions, and deletes those lists.
func (s *Store) moveLists(lists int) error {
	ended, keys, err := s.listedEnds(lists)
	if len(keys) == 0 {
		return err
	}
	defer s.flushSoon() // for the next list, or for another try
	entries := make([]encoded, len(ended))
	for i := range ended {
		entries[i] = s.encoded(&ended[i])
	}
	return s.batch(func(tx *bbolt.Tx) error {
		err := s.put(tx, entries)
		for _, key := range keys {
			err = errors.Join(err, tx.Bucket(bucketEnds).Delete(key))
		}
		return err
	})
}
