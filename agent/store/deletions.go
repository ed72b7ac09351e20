// SPDX-License-Identifier: Apache-2.0

package store

import (
	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/agent/session"
)

// deletions are entries, other than sessions, to delete at the next write.
type deletions struct {
	cutoffs []session.Cutoff
	tokens  []session.ID
}

func (d *deletions) empty() bool { return len(d.cutoffs) == 0 && len(d.tokens) == 0 }

func (d *deletions) add(more deletions) {
	d.cutoffs, d.tokens = append(d.cutoffs, more.cutoffs...), append(d.tokens, more.tokens...)
}

// apply deletes the entries. It keeps a cutoff that is newer than the deletion.
func (d *deletions) apply(tx *bbolt.Tx) error {
	for _, b := range cutoffBuckets(tx) {
		for i := range d.cutoffs {
			key := cutoffKey(&d.cutoffs[i])
			var m storedCutoff
			if err := decodeEntry(b.Get(key), &m); err != nil || m.Before > d.cutoffs[i].Before {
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
