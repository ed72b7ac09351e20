// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
)

// There can be many cutoffs if a provider signs out everybody. Two nodes compare them as they compare sessions:
//
//	DIGEST        the XOR of the hashes in each of 256 buckets  -> the same of the peer, and the hashes in buckets that differ
//	PULL_CUTOFFS  the hashes that this node does not have       -> their cutoffs
//	PUSH          the cutoffs that the peer does not have

// cutoffList has all cutoffs, ordered by their hashes. It is never modified.
type cutoffList struct {
	items  items
	hashes []uint64 // of items, ascending
	fold   [buckets]uint64
}

// cutoffBucket returns the bucket of a hash. A bucket is a range of a cutoffList.
func cutoffBucket(hash uint64) int { return int(hash >> 56) }

func newCutoffList(list items) *cutoffList {
	slices.SortFunc(list, func(a, b item) int { return cmp.Compare(a.hash, b.hash) })
	l := &cutoffList{items: list, hashes: list.hashes()}
	for _, h := range l.hashes {
		l.fold[cutoffBucket(h)] ^= h
	}
	return l
}

// find returns the cutoff with a hash, or nil.
func (l *cutoffList) find(hash uint64) *item {
	if i, ok := slices.BinarySearch(l.hashes, hash); ok {
		return &l.items[i]
	}
	return nil
}

// differing returns the hashes in the buckets that differ from those of another node. If they do not all fit into a message, it
// compares only the first buckets. covered is their number.
func (l *cutoffList) differing(theirs *[buckets]uint64) (hashes []uint64, covered int) {
	for rest := l.hashes; covered < buckets; covered++ {
		n, _ := slices.BinarySearchFunc(rest, covered+1, func(h uint64, b int) int { return cutoffBucket(h) - b })
		if l.fold[covered] != theirs[covered] {
			if len(hashes) > 0 && len(hashes)+n > maxItems {
				break
			}
			hashes = append(hashes, rest[:n]...)
		}
		rest = rest[n:]
	}
	return hashes, covered
}

// cutoffCache keeps the latest cutoffList.
type cutoffCache struct {
	mu      sync.Mutex
	version uint64 // of the table's cutoffs
	now     *cutoffList
}

// cutoffs returns all cutoffs.
func (e *Engine) cutoffs() *cutoffList {
	m := &e.cutoffCache
	m.mu.Lock()
	defer m.mu.Unlock()
	version := e.cfg.Table.CutoffsVersion() // before reading the cutoffs, because they can change meanwhile
	if m.now != nil && version == m.version {
		return m.now
	}
	var list items
	for _, w := range e.cfg.Table.Cutoffs() {
		if it, err := encodeCutoff(&w); err == nil { // always: the table refuses others
			list = append(list, it)
		}
	}
	m.version, m.now = version, newCutoffList(list)
	return m.now
}

// exchangeCutoffs fetches the cutoffs that only the peer has, and sends those that only this node has. theirs is the reply of
// the peer. exchangeCutoffs returns errLeft if some cutoffs are still missing.
func (e *Engine) exchangeCutoffs(ctx context.Context, p *peer, ours *cutoffList, theirs *wire.CutoffsReply) error {
	if theirs == nil {
		return nil // both have the same
	}
	fold, err := unfold(theirs.Buckets)
	if err := cmp.Or(err, checkHashes(theirs.Hashes)); err != nil {
		return err
	}
	known := make(map[uint64]bool, len(theirs.Hashes))
	var want []uint64
	for _, h := range theirs.Hashes {
		if known[h] = true; ours.find(h) == nil {
			want = append(want, h)
		}
	}
	var give items
	for i, h := range ours.hashes {
		if b := cutoffBucket(h); b < int(theirs.Covered) && ours.fold[b] != fold[b] && !known[h] {
			give = append(give, ours.items[i])
		}
	}
	left := e.pullAll(ctx, p, len(want), wire.Kind_PULL_CUTOFFS,
		func(from, to int) proto.Message { return &wire.Hashes{Hashes: want[from:to]} }, func(int) {})
	if left != nil && !errors.Is(left, errLeft) {
		return left
	}
	if theirs.Covered < buckets {
		left = cmp.Or(left, errLeft)
	}
	return cmp.Or(e.push(ctx, p, give), left)
}

// servePullCutoffs returns as many of the requested cutoffs as fit.
func (e *Engine) servePullCutoffs(body []byte) (proto.Message, error) {
	m := &wire.Hashes{}
	if err := cmp.Or(decode(body, m), checkHashes(m.Hashes)); err != nil {
		return nil, err
	}
	ours := e.cutoffs()
	var list items
	var at []int // in hashes, of those in list
	for i, h := range m.Hashes {
		if it := ours.find(h); it != nil { // nil: it has changed meanwhile
			list, at = append(list, *it), append(at, i)
		}
	}
	covered := len(m.Hashes)
	state, n := e.pack(list, catchUpSize)
	if n < len(list) {
		covered = at[n]
	}
	return &wire.Carrier{State: state, Covered: uint32(covered)}, nil
}
