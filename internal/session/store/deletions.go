// SPDX-License-Identifier: Apache-2.0

package store

import (
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// deletions are entries, other than sessions, to delete or replace at the next write.
type deletions struct {
	cutoffs  []session.Cutoff
	tokens   []session.ID
	replaced map[string]storedCutoff // by key
}

func (d *deletions) empty() bool {
	return len(d.cutoffs) == 0 && len(d.tokens) == 0 && len(d.replaced) == 0
}

func (d *deletions) add(more deletions) {
	d.cutoffs, d.tokens = append(d.cutoffs, more.cutoffs...), append(d.tokens, more.tokens...)
	for key, m := range more.replaced {
		if d.replaced == nil {
			d.replaced = map[string]storedCutoff{}
		}
		if !m.End.At.Before(d.replaced[key].End.At) { // Before starts again at each boot
			d.replaced[key] = m
		}
	}
}

// apply deletes the entries. It keeps a cutoff that is newer than the deletion.
func (d *deletions) apply(tx *bbolt.Tx) error {
	for _, key := range slices.Sorted(maps.Keys(d.replaced)) { // in another order, bbolt needs quadratic time
		if err := d.replaced[key].putLate(tx); err != nil {
			return err
		}
	}
	for _, b := range cutoffBuckets(tx) {
		for i := range d.cutoffs {
			key := cutoffKey(&d.cutoffs[i])
			var m storedCutoff
			if err := decodeEntry(b.Get(key), &m); err != nil || m.Before > d.cutoffs[i].Before ||
				m.End.At.After(d.cutoffs[i].End.At) {
				continue // it does not exist, or is newer
			}
			if err := b.Delete(key); err != nil {
				return err
			}
		}
	}
	for _, id := range d.tokens {
		if err := tx.Bucket(bucketTokens).Delete(id[:]); err != nil {
			return err
		}
	}
	return nil
}
