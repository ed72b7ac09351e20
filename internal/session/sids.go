// SPDX-License-Identifier: Apache-2.0

package session

import "hash/maphash"

// sids counts the live sessions of each session at a provider. Its keys are hashes, so a lookup of an unknown name is cheap.
// Guarded by Table.mu.
type sids struct {
	seed  maphash.Seed
	count map[uint64]int32
}

func newSIDs() sids { return sids{maphash.MakeSeed(), map[uint64]int32{}} }

func (s *sids) hash(issuer, sid string) uint64 {
	return maphash.Comparable(s.seed, [2]string{issuer, sid})
}

// add counts n more sessions with the provider's session of e.
func (s *sids) add(e *entry, n int32) {
	if e.SID == "" || e.identity == nil {
		return
	}
	h := s.hash(e.identity.Issuer, e.SID)
	if s.count[h] += n; s.count[h] == 0 {
		delete(s.count, h)
	}
}

// HasSID reports whether a live session belongs to a session at a provider. It may wrongly return true, once in 2^64
// names.
func (t *Table) HasSID(issuer, sid string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sids.count[t.sids.hash(issuer, sid)] > 0
}

// HasCutoff reports whether there is a cutoff for a session at a provider.
func (t *Table) HasCutoff(issuer, sid string) bool {
	t.forgetCutoffs()
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cutoffs.byScope[cutoffScope{issuer: issuer, sid: sid}]) > 0
}
