// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

var (
	errNobody  = errors.New("not a reachable node")
	errUnknown = errors.New("unknown request")
)

// Serve answers a request of a member. It may take some seconds. The caller must limit the number of concurrent calls.
func (e *Engine) Serve(from string, request []byte) ([]byte, error) {
	p := e.peer(from)
	if p == nil {
		return nil, errNobody
	}
	ctx, cancel := context.WithTimeout(e.lifetime, requestTimeout)
	defer cancel()
	kind, body, err := openMessage(request, maxRequest)
	if err != nil {
		e.refused(from, err)
		return nil, err
	}
	reply, err := e.serve(ctx, p, kind, body)
	if errors.Is(err, errMalformed) || errors.Is(err, errTooLong) {
		e.refused(from, err)
	}
	if err != nil {
		return nil, err
	}
	return encode(kind+1, reply), nil
}

func (e *Engine) serve(ctx context.Context, p *peer, kind wire.Kind, body []byte) (proto.Message, error) {
	switch kind {
	case wire.Kind_DIGEST:
		return e.serveDigest(ctx, p, body)
	case wire.Kind_SUMMARIES:
		defer e.serving.extend(p.name, e.cfg.Clock)
		return e.serveSummaries(body)
	case wire.Kind_PULL:
		defer e.serving.extend(p.name, e.cfg.Clock)
		return e.servePull(body)
	case wire.Kind_PULL_CUTOFFS:
		return e.servePullCutoffs(body)
	case wire.Kind_PUSH:
		defer e.serving.extend(p.name, e.cfg.Clock)
		return e.servePush(ctx, p, body)
	case wire.Kind_FIND:
		return e.serveFind(body)
	case wire.Kind_RESOLVE:
		return e.serveResolve(ctx, body)
	case wire.Kind_END_MANY:
		return e.serveEndMany(ctx, body)
	case wire.Kind_ASK:
		return e.serveAsk(ctx, p, body)
	}
	e.cfg.Counts.Inc(CountUnknown)
	return nil, fmt.Errorf("kind %d: %w", kind, errUnknown)
}

func (e *Engine) serveDigest(ctx context.Context, p *peer, body []byte) (proto.Message, error) {
	d := &wire.Digest{}
	if err := cmp.Or(decode(body, d), checkHashes(d.Documents)); err != nil {
		return nil, err
	}
	theirs, err := unfold(d.Buckets)
	theirCutoffs, err2 := unfold(d.Cutoffs)
	if err := cmp.Or(err, err2); err != nil {
		return nil, err
	}
	if _, err := e.adopt(ctx, p, d.State); err != nil {
		return nil, err
	}
	documents := e.documents()
	reply := &wire.DigestReply{Documents: documents.hashes()}
	if cutoffs := e.cutoffs(); cutoffs.fold != theirCutoffs {
		hashes, covered := cutoffs.differing(&theirCutoffs)
		reply.Cutoffs = &wire.CutoffsReply{Buckets: foldMessage(&cutoffs.fold), Hashes: hashes, Covered: uint32(covered)}
	}
	give := documents.without(d.Documents)
	var packed int
	reply.State, packed = e.pack(give, catchUpSize) // the rest follows when this node begins a comparison
	reply.Partial = packed < len(give)
	if e.cfg.Table.Fold() != theirs {
		if reply.Busy = e.bulks.Load() > 0 || e.taking.Load() || !e.serving.take(p.name, e.cfg.Clock); !reply.Busy {
			reply.Leaves = e.leaves(&theirs)
		}
	}
	return reply, nil
}

// leaves returns the leaves of the buckets that differ.
func (e *Engine) leaves(theirs *[buckets]uint64) (list []*wire.Leaves) {
	digest := e.cfg.Table.Digest()
	for i, sum := range digest.Fold() {
		if sum != theirs[i] {
			l := digest.Leaves(byte(i))
			list = append(list, &wire.Leaves{Bucket: uint32(i), Hashes: l[:]})
		}
	}
	return list
}

// serveSummaries returns the summaries for as many of the leaves as fit.
func (e *Engine) serveSummaries(body []byte) (proto.Message, error) {
	r := &wire.Summaries{}
	if err := decode(body, r); err != nil {
		return nil, err
	}
	if n := len(r.Leaves); n == 0 || n > buckets*leaves || !slices.IsSorted(r.Leaves) || r.Leaves[n-1] >= buckets*leaves {
		return nil, fmt.Errorf("%d leaves, or out of order: %w", n, errMalformed)
	}
	set := make(map[uint16]bool, len(r.Leaves))
	for _, l := range r.Leaves {
		set[uint16(l)] = true
	}
	all := e.cfg.Table.Summaries(set)
	slices.SortFunc(all, func(a, b session.Summary) int { return slices.Compare(a.ID[:], b.ID[:]) })
	covered := len(r.Leaves)
	if most := maxChunk / summarySize; len(all) > most {
		// Whole leaves only, and at least one.
		cut := session.LeafOf(all[most].ID)
		if cut == session.LeafOf(all[0].ID) {
			cut++
		}
		covered, _ = slices.BinarySearch(r.Leaves, uint32(cut))
		n, _ := slices.BinarySearchFunc(all, cut, func(s session.Summary, l uint16) int { return int(session.LeafOf(s.ID)) - int(l) })
		all = all[:n]
	}
	reply := &wire.SummariesReply{Covered: uint32(covered), Hashes: make([]uint64, len(all)), Ids: make([]byte, 0, len(all)*len(session.ID{}))}
	for i, s := range all {
		reply.Hashes[i], reply.Ids = s.Hash, append(reply.Ids, s.ID[:]...)
	}
	return reply, nil
}

// servePull returns as many of the sessions as fit.
func (e *Engine) servePull(body []byte) (proto.Message, error) {
	m := &wire.IDs{}
	if err := decode(body, m); err != nil {
		return nil, err
	}
	ids, err := splitIDs(m.Ids)
	if err != nil {
		return nil, err
	}
	list := e.recordItems(ids)
	state, n := e.pack(list, catchUpSize)
	covered := len(ids)
	if n < len(list) {
		first, _ := decodeRecord(list[n].body) // recordItems has encoded it
		covered = slices.Index(ids, first.ID)
	}
	return &wire.Carrier{State: state, Covered: uint32(covered)}, nil
}

func (e *Engine) servePush(ctx context.Context, p *peer, body []byte) (proto.Message, error) {
	m := &wire.Carrier{}
	if err := decode(body, m); err != nil {
		return nil, err
	}
	if len(body) > muchAtOnce && e.taking.Load() {
		return &wire.Carrier{Busy: true}, nil
	}
	n, err := e.adopt(ctx, p, m.State)
	if errors.Is(err, errLeft) {
		err = nil // the next comparison finds the rest
	}
	return &wire.Carrier{Covered: uint32(n)}, err
}

func (e *Engine) serveFind(body []byte) (proto.Message, error) {
	m, key := &wire.Find{}, session.Key{}
	err := decode(body, m)
	if err = cmp.Or(err, exact(key[:], m.Key)); err != nil || key.IsZero() {
		return nil, cmp.Or(err, errMalformed)
	}
	reply := &wire.Carrier{}
	if r, ok := e.cfg.Table.RecordOf(key); ok {
		if it, ok := e.encoded(encodeCreate(&r)); ok {
			reply.State, _ = e.pack([]item{it}, maxChunk)
		}
	}
	return reply, nil
}

// serveResolve returns as many of the matching sessions as fit.
func (e *Engine) serveResolve(ctx context.Context, body []byte) (proto.Message, error) {
	m, after := &wire.Resolve{}, session.ID{}
	if err := cmp.Or(decode(body, m), exact(after[:], m.After)); err != nil {
		return nil, err
	}
	if len(m.Selector) > maxOpaque {
		return nil, fmt.Errorf("selector: %w", errTooLong)
	}
	ids, err := e.cfg.Host.Resolve(ctx, m.Selector)
	if err != nil {
		return nil, err
	}
	ids = slices.DeleteFunc(ids, func(id session.ID) bool { return compareIDs(id, after) <= 0 })
	slices.SortFunc(ids, compareIDs)
	ids = slices.Compact(ids)
	ids = ids[:min(len(ids), maxIDs)]
	return &wire.IDs{Ids: joinIDs(ids)}, nil
}

// While a node exchanges many sessions with one member, it refuses leaves and large pushes from all. Another comparison
// would send the same sessions again, also one that this member begins.
const (
	manyLeaves = 1 << 10 // different leaves
	muchAtOnce = 64 << 10
)

// servingToken lets only one node at a time fetch sessions from this node.
type servingToken struct {
	mu     sync.Mutex
	holder string
	until  session.Instant
}

// servingLease is the longest time between two requests of the holder.
const servingLease = 300 * time.Millisecond

func (t *servingToken) take(node string, clock session.Clock) bool {
	now := clock.Boot()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder != node && now < t.until {
		return false
	}
	t.holder, t.until = node, now.Add(servingLease)
	return true
}

// extend renews the lease of the holder.
func (t *servingToken) extend(node string, clock session.Clock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder == node {
		t.until = clock.Boot().Add(servingLease)
	}
}
