// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// store is the disk of a node. Writes take time, and a crash loses changes that were not flushed.
type store struct {
	mu       sync.Mutex
	sessions map[session.ID]session.Session
	cutoffs  map[[3]string]session.Cutoff
	soon     map[session.ID]*session.Session // changes to flush; nil: delete the session
	ends     int                             // writes of ends and cutoffs; a restore leaves it, like the mark
}

const (
	diskTime   = time.Millisecond
	flushEvery = time.Second
)

func newStore() *store {
	return &store{sessions: map[session.ID]session.Session{}, cutoffs: map[[3]string]session.Cutoff{}, soon: map[session.ID]*session.Session{}}
}

// read returns the saved state.
func (s *store) read() (sessions []session.Session, cutoffs []session.Cutoff) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.sessions)), slices.Collect(maps.Values(s.cutoffs))
}

// Save implements session.Store.
func (s *store) Save(list ...session.Session) error {
	time.Sleep(diskTime)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range list {
		if waits := s.soon[v.ID]; v.Ended != nil || waits != nil && waits.Ended == nil {
			delete(s.soon, v.ID)
		}
		s.putLocked(v)
	}
	return nil
}

func (s *store) putLocked(v session.Session) {
	if old, ok := s.sessions[v.ID]; !ok || old.Ended == nil || v.Ended != nil {
		s.sessions[v.ID] = v
	}
	if v.Ended != nil {
		s.ends++
	}
}

// backUp returns a copy of what is on the disk.
func (s *store) backUp() *store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &store{sessions: maps.Clone(s.sessions), cutoffs: maps.Clone(s.cutoffs), ends: s.ends}
}

// restore replaces the state of a stopped node by a backup. Like package store, it deletes the live sessions of a backup
// that has missed an end, and reports that.
func (s *store) restore(backup *store) (noticed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions, s.cutoffs = maps.Clone(backup.sessions), maps.Clone(backup.cutoffs)
	if backup.ends < s.ends {
		maps.DeleteFunc(s.sessions, func(_ session.ID, v session.Session) bool { return v.Ended == nil })
	}
	return backup.ends < s.ends
}

// SaveSoon and DeleteSoon implement session.Store.
func (s *store) SaveSoon(v session.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, waits := s.soon[v.ID]; waits && (old == nil || old.Ended != nil) {
		return
	}
	s.soon[v.ID] = &v
}

func (s *store) DeleteSoon(id session.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.soon[id] = nil
}

// SaveCutoff implements session.CutoffStore.
func (s *store) SaveCutoff(w session.Cutoff) error {
	time.Sleep(diskTime)
	s.mu.Lock()
	defer s.mu.Unlock()
	key := [3]string{w.Issuer, w.Subject, w.Origin.Node}
	if w.Before > s.cutoffs[key].Before {
		s.cutoffs[key] = w
	}
	s.ends++
	return nil
}

// DeleteCutoffSoon implements session.CutoffStore.
func (s *store) DeleteCutoffSoon(w session.Cutoff) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.cutoffs, [3]string{w.Issuer, w.Subject, w.Origin.Node})
}

// run flushes changes until ctx is done. It does not flush at the end.
func (s *store) run(ctx context.Context) {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.flush()
		}
	}
}

func (s *store) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.soon {
		if v == nil {
			delete(s.sessions, id)
		} else {
			s.putLocked(*v)
		}
	}
	clear(s.soon)
}

// crash discards changes that were not flushed. It returns the sessions whose end was lost.
func (s *store) crash() (lost []session.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.soon {
		if v != nil && v.Ended != nil {
			lost = append(lost, id)
		}
	}
	clear(s.soon)
	return lost
}
