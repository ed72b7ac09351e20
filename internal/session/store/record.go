// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/session"
)

// record is a session in the file.
type record struct {
	session.Session
	BootID     string          `json:"boot_id"`
	Until      session.Instant `json:"until_boot_ns"`
	LastActive session.Instant `json:"last_active_boot_ns"`
	// LastActiveWall is LastActive as wall time, for later boots.
	LastActiveWall time.Time `json:"last_active"`
}

var castagnoli = sync.OnceValue(func() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) })

// encodeEntry returns an entry of the file: a CRC-32C of 4 bytes, and JSON.
func encodeEntry(v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic("encode a session or cutoff: " + err.Error()) // nothing in them can fail to encode
	}
	return append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, castagnoli())), body...)
}

func decodeEntry(b []byte, v any) error {
	if len(b) < 4 || crc32.Checksum(b[4:], castagnoli()) != binary.BigEndian.Uint32(b) {
		return fmt.Errorf("%w: the checksum of an entry does not match", ErrCorrupt)
	}
	if err := json.Unmarshal(b[4:], v); err != nil {
		return fmt.Errorf("%w: an entry: %w", ErrCorrupt, err)
	}
	return nil
}

// encoded is a session as the file has it.
type encoded struct {
	id    session.ID
	ended bool
	entry []byte
}

func (s *Store) encoded(v *session.Session) encoded {
	return encoded{v.ID, v.Ended != nil, s.encode(*v)}
}

// put writes sessions, and sorts the list. It never replaces an ended session with a live one.
func (s *Store) put(tx *bbolt.Tx, list []encoded) error {
	if len(list) == 0 {
		return nil
	}
	// In the order of the file, each page is in the CPU's cache for all its sessions.
	slices.SortStableFunc(list, func(a, b encoded) int { return bytes.Compare(a.id[:], b.id[:]) })
	b := tx.Bucket(bucketSessions)
	for i := range list {
		v := &list[i]
		if !v.ended {
			if ended, err := hasEnded(b, v.id); err != nil {
				return err
			} else if ended {
				continue
			}
		}
		if err := b.Put(v.id[:], v.entry); err != nil {
			return err
		}
	}
	return s.putWall(tx)
}

// hasEnded reports whether the file has the end of a session.
func hasEnded(sessions *bbolt.Bucket, id session.ID) (bool, error) {
	old := sessions.Get(id[:])
	if old == nil {
		return false, nil
	}
	r, err := decode(old)
	return r.Ended != nil, err
}

// putWall updates the latest wall time in the file. It never moves it back.
func (s *Store) putWall(tx *bbolt.Tx) error {
	now := s.cfg.Clock.Wall()
	if latest(tx).After(now) {
		return nil
	}
	return tx.Bucket(bucketMeta).Put(keyWall, binary.BigEndian.AppendUint64(nil, uint64(now.UnixNano())))
}

// latest returns the latest wall time in the file.
func latest(tx *bbolt.Tx) time.Time {
	b := tx.Bucket(bucketMeta).Get(keyWall)
	if len(b) != 8 {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(b)))
}

func (s *Store) encode(v session.Session) []byte {
	now, wall := s.cfg.Clock.Boot(), s.cfg.Clock.Wall()
	return encodeEntry(record{Session: v, BootID: s.cfg.BootID, Until: v.Until, LastActive: v.LastActive,
		LastActiveWall: wall.Add(-now.Sub(v.LastActive))})
}

func decode(b []byte) (r record, err error) {
	if err := decodeEntry(b, &r); err != nil {
		return r, err
	}
	tombstone := r.Key.IsZero() && r.Ended != nil
	if r.ID.IsZero() || r.Deadline.IsZero() || !tombstone && (r.Key.IsZero() || r.Identity.Subject == "") {
		return r, fmt.Errorf("%w: a record is missing its id, key, subject, or deadline", ErrCorrupt)
	}
	return r, nil
}

// Load returns every session in the file, with instants of this boot. The remaining time of a session from an earlier boot is
// computed by the wall clock. If that was set back, the latest wall time in the file counts.
func (s *Store) Load() ([]session.Session, error) {
	var list []session.Session
	listed, _, err := s.listedEnds(math.MaxInt) // first, because they may move meanwhile
	if err != nil {
		return nil, err
	}
	ends := s.pendingEnds()
	for _, v := range listed {
		ends[v.ID] = v
	}
	err = s.db.View(func(tx *bbolt.Tx) (err error) {
		list, err = s.decodeAll(tx)
		return err
	})
	if err != nil {
		return nil, damaged(s.db.Path(), err)
	}
	for i := range list {
		if ended, ok := ends[list[i].ID]; ok {
			list[i].Ended = ended.Ended
			delete(ends, ended.ID)
		}
	}
	for _, v := range ends { // sessions that are not in the file
		list = append(list, v)
	}
	return list, nil
}

// decodeAll returns the sessions as their entries have them. It uses all CPUs, because the agent's start waits for it.
func (s *Store) decodeAll(tx *bbolt.Tx) ([]session.Session, error) {
	boot, wall := s.cfg.Clock.Boot(), s.cfg.Clock.Wall()
	if seen := latest(tx); seen.After(wall) {
		wall = seen
	}
	var keys, entries [][]byte
	c := tx.Bucket(bucketSessions).Cursor()
	for key, entry := c.First(); key != nil; key, entry = c.Next() {
		keys, entries = append(keys, key), append(entries, entry)
	}
	list, workers := make([]session.Session, len(entries)), runtime.GOMAXPROCS(0)
	var decoding errgroup.Group
	for w := range workers {
		decoding.Go(func() error {
			for i := w * len(list) / workers; i < (w+1)*len(list)/workers; i++ {
				r, err := decode(entries[i])
				if err != nil {
					return fmt.Errorf("session %x: %w", keys[i], err)
				}
				list[i] = r.restore(s.cfg.BootID, boot, wall)
			}
			return nil
		})
	}
	return list, decoding.Wait()
}

// pendingEnds returns the ended sessions that wait to be written, for example those in the journal.
func (s *Store) pendingEnds() map[session.ID]session.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	ends := map[session.ID]session.Session{}
	for id, v := range s.pending {
		if v != nil && v.Ended != nil {
			ends[id] = *v
		}
	}
	return ends
}

// restore returns the session with instants of this boot.
func (r record) restore(bootID string, boot session.Instant, wall time.Time) session.Session {
	v := r.Session
	if r.BootID == bootID {
		v.Until, v.LastActive = r.Until, min(r.LastActive, boot)
	} else {
		v.Until = boot.Add(r.Deadline.Sub(wall))
		v.LastActive = min(boot.Add(r.LastActiveWall.Sub(wall)), boot)
		if v.Validated != 0 && v.Origin == (session.Origin{}) { // in a cluster, the origin's clock goes on
			v.Validated = cmp.Or(v.Validated+session.OriginTime(v.Until-r.Until), -1) // zero would mean "never"
		}
	}
	v.MoveToThisBoot()
	v.Until = max(v.Until, 1) // zero would mean "none"
	if v.IdleTimeout > 0 {
		v.IdleUntil = max(v.LastActive.Add(v.IdleTimeout), 1)
	}
	return v
}

func damaged(path string, err error) error {
	if !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return fmt.Errorf("%s: %w. Move the file elsewhere and start the agent again. "+
		"All users will have to sign in again, and a standalone agent will lose its locks", path, err)
}

// get returns one session from the file. If the file lacks it, the result is a tombstone that still needs its end.
func (s *Store) get(tx *bbolt.Tx, id session.ID) (session.Session, error) {
	boot, wall := s.cfg.Clock.Boot(), s.cfg.Clock.Wall()
	b := tx.Bucket(bucketSessions).Get(id[:])
	if b == nil {
		return session.Session{ID: id, Deadline: wall.Add(session.MaxLifetime), Until: boot.Add(session.MaxLifetime)}, nil
	}
	r, err := decode(b)
	return r.restore(s.cfg.BootID, boot, wall), err
}
