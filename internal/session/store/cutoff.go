// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// storedCutoff is a cutoff in the file. It has the time when this host learned of the cutoff, by two clocks.
type storedCutoff struct {
	session.Cutoff
	BootID      string          `json:"boot_id,omitempty"`
	Learned     session.Instant `json:"learned_boot_ns,omitzero"`
	LearnedWall time.Time       `json:"learned,omitzero"`
}

// SaveCutoff implements session.CutoffStore. On a full disk it writes to a journal. After an error, Run stores the
// cutoff as soon as the disk has room.
func (s *Store) SaveCutoff(w session.Cutoff) error {
	m := s.stored(w)
	if !s.cutoffs.empty() && s.cutoffs.add(m) == nil { // Run moves the journal; each try encodes all of it
		s.flushSoon()
		return nil
	}
	err := s.moveCutoffs() // first, because they are older
	if err == nil {
		err = s.write(s.batch, true, m.put)
	}
	if err == nil {
		return nil
	}
	if journalErr := s.cutoffs.add(m); journalErr != nil {
		s.SaveCutoffSoon(w)
		return fmt.Errorf("%w; %w", err, journalErr)
	}
	s.flushSoon()
	return nil
}

// moveCutoffs moves the cutoffs of the journal into the session file.
func (s *Store) moveCutoffs() error {
	return s.cutoffs.move(func(list []storedCutoff) error {
		err := s.write(s.db.Update, true, func(tx *bbolt.Tx) error {
			for _, m := range list {
				if err := m.putLate(tx); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("write %s: %w", s.db.Path(), err)
		}
		return nil
	})
}

// SaveCutoffSoon is SaveCutoff, but does not block. A crash may lose the cutoff.
func (s *Store) SaveCutoffSoon(w session.Cutoff) {
	m := s.stored(w)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone.add(deletions{replaced: map[string]storedCutoff{string(cutoffKey(&w)): m}})
	s.flushSoon()
}

func (m storedCutoff) put(tx *bbolt.Tx) error {
	return tx.Bucket(bucketCutoffs).Put(cutoffKey(&m.Cutoff), encodeEntry(m))
}

// putLate is put for a cutoff that has waited. It keeps a stored one that is newer by both clocks.
func (m storedCutoff) putLate(tx *bbolt.Tx) error {
	var have storedCutoff
	err := decodeEntry(tx.Bucket(bucketCutoffs).Get(cutoffKey(&m.Cutoff)), &have)
	if err == nil && have.Before > m.Before && have.End.At.After(m.End.At) {
		return nil
	}
	return m.put(tx)
}

func (s *Store) stored(w session.Cutoff) storedCutoff {
	m := storedCutoff{Cutoff: w}
	if w.Learned != 0 {
		m.BootID, m.Learned = s.cfg.BootID, w.Learned
		m.LearnedWall = s.cfg.Clock.Wall().Add(-s.cfg.Clock.Boot().Sub(w.Learned))
	}
	return m
}

// batch runs f in a transaction that concurrent calls share.
func (s *Store) batch(f func(*bbolt.Tx) error) error {
	if err := s.db.Batch(f); err != nil {
		return fmt.Errorf("write %s: %w", s.db.Path(), err)
	}
	return nil
}

// DeleteCutoffSoon implements session.CutoffStore.
func (s *Store) DeleteCutoffSoon(w session.Cutoff) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone.cutoffs = append(s.gone.cutoffs, w)
	s.flushSoon()
}

// cutoffKey returns the key of a cutoff in the file.
func cutoffKey(w *session.Cutoff) []byte {
	key := fmt.Appendf(nil, "%s\x00%s\x00%s\x00%016x", w.Issuer, w.Subject, w.Origin.Node, w.Origin.Boot)
	if w.SID != "" {
		key = fmt.Appendf(key, "\x00%s", w.SID)
	}
	if w.Fresh != 0 {
		key = append(key, "\x00\x00fresh"...) // no SID begins with a zero byte
	}
	return key
}

// cutoffBuckets returns the buckets with cutoffs. Those of the first release stay in its bucket until they expire.
func cutoffBuckets(tx *bbolt.Tx) []*bbolt.Bucket {
	if first := tx.Bucket([]byte("watermarks")); first != nil {
		return []*bbolt.Bucket{first, tx.Bucket(bucketCutoffs)}
	}
	return []*bbolt.Bucket{tx.Bucket(bucketCutoffs)}
}

// LoadCutoffs returns every cutoff in the file, and then those in the journal.
func (s *Store) LoadCutoffs() (list []session.Cutoff, err error) {
	waiting := s.cutoffs.list() // first, because they may move into the file meanwhile
	err = s.db.View(func(tx *bbolt.Tx) error {
		for _, bucket := range cutoffBuckets(tx) {
			err := bucket.ForEach(func(_, b []byte) error {
				var m storedCutoff
				err := decodeEntry(b, &m)
				list = append(list, m.restore(s.cfg.BootID, s.cfg.Clock))
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, damaged(s.db.Path(), err)
	}
	for _, m := range waiting {
		list = append(list, m.restore(s.cfg.BootID, s.cfg.Clock))
	}
	return list, nil
}

// restore converts the time when this host learned of the cutoff to the clock of this boot. If the wall clock was set
// back meanwhile, the result is too late, and the cutoff ends more sessions rather than fewer.
func (m storedCutoff) restore(bootID string, clock session.Clock) session.Cutoff {
	w := m.Cutoff
	switch {
	case m.LearnedWall.IsZero(): // unknown
	case m.BootID == bootID:
		w.Learned = m.Learned
	default:
		now := clock.Boot()
		w.Learned = min(now.Add(m.LearnedWall.Sub(clock.Wall())), now)
	}
	return w
}

// DeleteCutoffs deletes some results of LoadCutoffs, and waits for the disk.
func (s *Store) DeleteCutoffs(list []session.Cutoff) error {
	if len(list) == 0 {
		return nil
	}
	if err := s.moveCutoffs(); err != nil { // otherwise the journal would bring them back
		return err
	}

	return s.batch(func(tx *bbolt.Tx) (err error) {
		for i := range list {
			err = errors.Join(err, tx.Bucket(bucketCutoffs).Delete(cutoffKey(&list[i])))
		}
		return err
	})
}
