// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Comparisons (anti-entropy) find changes that outboxes and gossip have missed. A node begins one every second or two with a random
// live member, and at once with a member that has appeared. After a round both nodes have the same sessions:
//
//	DIGEST     the hashes of this node's 256 buckets  -> the 256 leaves of each bucket that differs; documents
//	SUMMARIES  leaves that differ                     -> the hash of each session in them
//	PULL       sessions that differ                   -> their records
//	PUSH       the records that differ or that the peer does not have
//
// For cutoffs see cutoffs.go.

var errBusy = errors.New("the node is busy with another node")

// syncLoop compares sessions with one peer after the other until ctx is done. It leaves out peers with which the last
// comparison failed.
func (e *Engine) syncLoop(ctx context.Context) {
	regular := e.cfg.Clock.Boot().Add(syncEvery) // the next comparison with a random peer
	for {
		now := e.cfg.Clock.Boot()
		p, next := e.partner(now, now >= regular)
		if p != nil {
			e.syncWith(ctx, p, digestTimeout)
			now = e.cfg.Clock.Boot()
			if _, next = e.partner(now, false); next != 0 {
				next = max(next, now.Add(syncSpacing+rand.N(syncSpacing)))
			}
		}
		if now >= regular || p != nil {
			regular = now.Add(syncEvery/2 + rand.N(syncEvery)) // at the next round of clock exchanges, or the one after
		}
		if !sleepUntil(ctx, e.cfg.Clock, next, e.syncWake) {
			return
		}
	}
}

// retryLoop compares sessions with peers with which the last comparison failed. It has its own goroutine, because another failure
// can take long.
func (e *Engine) retryLoop(ctx context.Context) {
	for sleepUntil(ctx, e.cfg.Clock, 0, e.retryWake) {
		if !sleepUntil(ctx, e.cfg.Clock, e.cfg.Clock.Boot().Add(syncEvery+rand.N(syncEvery)), nil) {
			return
		}
		failing := slices.DeleteFunc(slices.Clone(e.livePeers()), func(p *peer) bool { return !p.isFailing() })
		if len(failing) > 0 {
			e.syncWith(ctx, failing[rand.N(len(failing))], requestTimeout)
			wait.Wake(e.retryWake) // for the others
		}
	}
}

// partner returns the peer for the next comparison: one for which it is due or, if any is set, any live peer. next is when another
// comparison is due, or zero.
func (e *Engine) partner(now session.Instant, any bool) (partner *peer, next session.Instant) {
	var appeared []*peer
	live := slices.DeleteFunc(slices.Clone(e.livePeers()), (*peer).isFailing)
	for _, p := range live {
		p.mu.Lock()
		switch {
		case !p.appeared:
		case now >= p.notUntil:
			appeared = append(appeared, p)
		default:
			next = session.Earliest(next, p.notUntil)
		}
		p.mu.Unlock()
	}
	switch {
	case len(appeared) > 0:
		return appeared[rand.N(len(appeared))], now
	case any && len(live) > 0:
		return live[rand.N(len(live))], next
	}
	return nil, next
}

// syncWith compares sessions with a peer. The timeout is for its first answer.
func (e *Engine) syncWith(ctx context.Context, p *peer, timeout time.Duration) {
	p.mu.Lock()
	due := p.appeared
	p.appeared = false // before the comparison, because it can be set again meanwhile
	p.mu.Unlock()
	began := e.cfg.Clock.Boot()
	first, cancel := stall.WithTimeout(ctx, timeout)
	done, err := e.cfg.Host.Comparing(first, p.name, due)
	cancel()
	if err == nil {
		err = e.round(ctx, p, timeout)
	}
	now := e.cfg.Clock.Boot()
	switch {
	case err == nil:
		e.cfg.Counts.Inc(CountRounds)
		done()
		p.roundCompleted(began, now)
		if due {
			wait.Wake(e.quorumWake) // this node may be informed now
		}
		e.becomeReady()
	case ctx.Err() != nil:
	case errors.Is(err, errBusy):
		e.cfg.Counts.Inc(CountBusy)
		p.roundAgain(now.Add(servingLease + rand.N(servingLease)))
	case errors.Is(err, errNoClock):
		e.cfg.Counts.Inc(CountIncomplete)
		p.roundAgain(now.Add(syncSpacing + rand.N(syncSpacing)))
	case errors.Is(err, errLeft):
		e.cfg.Counts.Inc(CountIncomplete)
		p.roundAgain(now.Add(servingLease + rand.N(servingLease)))
	default:
		e.cfg.Counts.Inc(CountRoundErrors)
		e.retryLog.Warn(e.cfg.Log, "comparison of sessions failed", "node", p.name, "error", err)
		p.roundFailed()
		wait.Wake(e.retryWake)
	}
}

// Compare compares sessions with a node now. After that, the node has all that this one had.
func (e *Engine) Compare(ctx context.Context, node string) error {
	p := e.peer(node)
	if p == nil {
		return errNobody
	}
	return e.round(ctx, p, digestTimeout)
}

// round compares everything with a peer once. It returns errLeft if this node could not apply some items.
func (e *Engine) round(ctx context.Context, p *peer, timeout time.Duration) error {
	ours := e.documents()
	cutoffs := e.cutoffs()
	clocks, _ := e.pack(nil, 0)
	fold := e.cfg.Table.Fold()
	request := &wire.Digest{Buckets: foldMessage(&fold), Documents: ours.hashes(), Cutoffs: foldMessage(&cutoffs.fold), State: clocks}
	reply := &wire.DigestReply{}
	first, cancel := stall.WithTimeout(ctx, timeout)
	defer cancel()
	if err := e.request(first, p, wire.Kind_DIGEST, request, reply); err != nil {
		return err
	}
	theirs, err := decodeLeaves(reply.Leaves)
	if err := cmp.Or(err, checkHashes(reply.Documents)); err != nil {
		return err
	}
	_, left := e.adopt(ctx, p, reply.State)
	switch {
	case left != nil && !errors.Is(left, errLeft):
		return left
	case reply.Busy:
		return errBusy
	case left == nil && reply.Partial:
		left = errLeft
	}
	if err := e.push(ctx, p, ours.without(reply.Documents)); err != nil {
		return err
	}
	if err := e.exchangeCutoffs(ctx, p, cutoffs, reply.Cutoffs); errors.Is(err, errLeft) {
		left = cmp.Or(left, err)
	} else if err != nil {
		return err
	}
	if len(theirs) > 0 && e.bulks.Load() > 0 {
		return errBusy
	}
	return cmp.Or(e.reconcile(ctx, p, theirs), left)
}

// reconcile exchanges the sessions below leaves that differ.
func (e *Engine) reconcile(ctx context.Context, p *peer, theirs map[byte]*[leaves]uint64) error {
	differ := e.differing(theirs)
	if len(differ) == 0 {
		return nil
	}
	if len(differ) > manyLeaves && e.taking.CompareAndSwap(false, true) {
		defer e.taking.Store(false)
	}
	set := make(map[uint16]bool, len(differ))
	for _, l := range differ {
		set[l] = true
	}
	ours := map[session.ID]uint64{}
	for _, s := range e.cfg.Table.Summaries(set) {
		ours[s.ID] = s.Hash
	}
	var want []session.ID
	for len(differ) > 0 {
		list, covered, err := e.summaries(ctx, p, differ)
		if err != nil {
			return err
		}
		differ = differ[covered:]
		for _, s := range list {
			if ours[s.ID] != s.Hash {
				want = append(want, s.ID)
			} else {
				delete(ours, s.ID)
			}
		}
	}
	// What is left in ours differs, or the peer does not have it. Sorted, because neighbours share pages of the peer's file.
	give := slices.SortedFunc(maps.Keys(ours), compareIDs)
	left := e.pull(ctx, p, want)
	if left != nil && !errors.Is(left, errLeft) {
		return left
	}
	return cmp.Or(e.pushRecords(ctx, p, give), left)
}

// differing returns the leaves that differ, in order.
func (e *Engine) differing(theirs map[byte]*[leaves]uint64) []uint16 {
	var list []uint16
	if len(theirs) == 0 {
		return nil
	}
	digest := e.cfg.Table.Digest()
	for bucket, l := range theirs {
		ours := digest.Leaves(bucket)
		for i := range ours {
			if ours[i] != l[i] {
				list = append(list, uint16(bucket)<<8|uint16(i))
			}
		}
	}
	slices.Sort(list)
	return list
}

// summaries asks a peer for the sessions below leaves of the digest. covered is the number of leaves in the answer.
func (e *Engine) summaries(ctx context.Context, p *peer, below []uint16) (list []session.Summary, covered int, err error) {
	request, reply := &wire.Summaries{Leaves: make([]uint32, len(below))}, &wire.SummariesReply{}
	for i, l := range below {
		request.Leaves[i] = uint32(l)
	}
	if err := e.request(ctx, p, wire.Kind_SUMMARIES, request, reply); err != nil {
		return nil, 0, err
	}
	ids, err := splitIDs(reply.Ids)
	if err == nil && (reply.Covered == 0 || int(reply.Covered) > len(below) || len(ids) != len(reply.Hashes)) {
		err = fmt.Errorf("summaries of %d leaves: %w", reply.Covered, errMalformed)
	}
	if err != nil {
		return nil, 0, err
	}
	list = make([]session.Summary, len(ids))
	for i, id := range ids {
		list[i] = session.Summary{ID: id, Hash: reply.Hashes[i]}
	}
	return list, int(reply.Covered), nil
}

// pullAtOnce is the largest number of records or cutoffs in a request.
const pullAtOnce = 4096

// pull fetches records from a peer. It returns errLeft if some could not be applied.
func (e *Engine) pull(ctx context.Context, p *peer, want []session.ID) (left error) {
	return e.pullAll(ctx, p, len(want), wire.Kind_PULL,
		func(from, to int) proto.Message { return &wire.IDs{Ids: joinIDs(want[from:to])} },
		func(n int) { e.cfg.Counts.Add(CountPulled, n) })
}

// pullAll fetches a number of items from a peer. ask returns the request for a range of them, and got is called with the number of
// items in each reply. pullAll returns errLeft if some could not be applied.
func (e *Engine) pullAll(ctx context.Context, p *peer, want int, kind wire.Kind, ask func(from, to int) proto.Message, got func(n int)) (left error) {
	atOnce := pullAtOnce
	for from := 0; from < want; {
		n := min(want-from, atOnce)
		reply := &wire.Carrier{}
		if err := e.request(ctx, p, kind, ask(from, from+n), reply); err != nil {
			return err
		}
		covered := int(reply.Covered)
		if covered <= 0 || covered > n {
			return fmt.Errorf("reply with %d of %d items: %w", covered, n, errMalformed)
		}
		if _, err := e.adopt(ctx, p, reply.State); errors.Is(err, errLeft) {
			left = cmp.Or(left, err)
		} else if err != nil {
			return err
		}
		got(covered)
		from += covered
		atOnce = min(covered+covered/8+1, pullAtOnce) // the peer encodes all, also those that do not fit
	}
	return left
}

func (e *Engine) pushRecords(ctx context.Context, p *peer, give []session.ID) error {
	for len(give) > 0 {
		n := min(len(give), pullAtOnce)
		items := e.recordItems(give[:n])
		if err := e.push(ctx, p, items); err != nil {
			return err
		}
		e.cfg.Counts.Add(CountPushed, len(items))
		give = give[n:]
	}
	return nil
}

// push sends items in requests.
func (e *Engine) push(ctx context.Context, p *peer, items []item) error {
	for len(items) > 0 {
		state, n := e.pack(items, catchUpSize)
		reply := &wire.Carrier{}
		if err := e.request(ctx, p, wire.Kind_PUSH, &wire.Carrier{State: state}, reply); err != nil {
			return err
		}
		if reply.Busy {
			return errBusy
		}
		items = items[n:]
	}
	return nil
}

// pack packs as many items as fit into a limit, and returns their number. It adds the clocks of absent nodes, which the other node
// cannot measure.
func (e *Engine) pack(items []item, limit int) (state []byte, n int) {
	w := e.writer()
	for _, o := range e.goneClocks() {
		w.mention(o)
		w.addPauses(o, e.cfg.Timebase.Pauses().Of(o))
	}
	for n < len(items) && w.fits(&items[n], limit) {
		w.add(&items[n])
		n++
	}
	return w.fieldsOnly(), n
}

// recordItems returns the records of sessions as items for a peer. It ends the sessions that are too large for that.
func (e *Engine) recordItems(ids []session.ID) []item {
	var list []item
	for _, r := range e.cfg.Table.Records(ids) {
		encode := encodeCreate
		if r.Tombstone() {
			encode = encodeRevoke
		}
		if it, ok := e.encoded(encode(&r)); ok {
			list = append(list, it)
		} else {
			e.endTooLarge(r.ID)
		}
	}
	return list
}

// request sends a request and reads its reply.
func (e *Engine) request(ctx context.Context, p *peer, kind wire.Kind, request, reply proto.Message) error {
	ctx, cancel := stall.WithTimeout(ctx, requestTimeout)
	defer cancel()
	b, err := e.cfg.Network.Request(ctx, p.name, encode(kind, request))
	if err != nil {
		return fmt.Errorf("ask %s: %w", p.name, err)
	}
	got, body, err := openMessage(b, maxRequest)
	if err == nil && got != kind+1 {
		err = fmt.Errorf("%v as the reply to %v: %w", got, kind, errMalformed)
	}
	if err == nil {
		err = decode(body, reply)
	}
	if err != nil {
		e.refused(p.name, err)
	}
	return err
}
