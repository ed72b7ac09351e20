// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The digest of all sessions has 256 buckets, each with 256 leaves.
const (
	buckets = 256
	leaves  = 256

	summarySize = 16 + 8 // bytes of an id and its hash
)

// unfold returns the hashes of all buckets. An empty list means that all are zero.
func unfold(list []uint64) (f [buckets]uint64, err error) {
	if len(list) != 0 && len(list) != buckets {
		return f, fmt.Errorf("%d buckets: %w", len(list), errMalformed)
	}
	copy(f[:], list)
	return f, nil
}

// checkHashes returns an error if a list has more hashes than a message may have.
func checkHashes(lists ...[]uint64) error {
	for _, l := range lists {
		if len(l) > maxItems {
			return fmt.Errorf("%d hashes: %w", len(l), errTooLong)
		}
	}
	return nil
}

func foldMessage(f *[buckets]uint64) []uint64 {
	if *f == ([buckets]uint64{}) {
		return nil
	}
	return f[:]
}

// decodeLeaves returns the leaves of the buckets that differ.
func decodeLeaves(list []*wire.Leaves) (map[byte]*[leaves]uint64, error) {
	m := make(map[byte]*[leaves]uint64, len(list))
	for _, l := range list {
		if l.Bucket >= buckets || len(l.Hashes) != leaves {
			return nil, fmt.Errorf("%d leaves of bucket %d: %w", len(l.Hashes), l.Bucket, errMalformed)
		}
		m[byte(l.Bucket)] = (*[leaves]uint64)(l.Hashes)
	}
	return m, nil
}

// joinIDs encodes IDs for splitIDs.
func joinIDs(ids []session.ID) []byte {
	b := make([]byte, 0, len(ids)*len(session.ID{}))
	for _, id := range ids {
		b = append(b, id[:]...)
	}
	return b
}

func splitIDs(b []byte) ([]session.ID, error) {
	const size = len(session.ID{})
	if len(b)%size != 0 || len(b) > maxIDs*size {
		return nil, fmt.Errorf("%d bytes of ids: %w", len(b), errMalformed)
	}
	ids := make([]session.ID, len(b)/size)
	for i := range ids {
		copy(ids[i][:], b[i*size:])
	}
	return ids, nil
}
