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
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// If many sessions have the same end, a request with their IDs costs much less than an item for each. The other node
// stores them in one transaction. The request is only a short cut. If it fails for any reason, the node gets the items: it
// may not know one of the sessions yet.
const (
	minBulk  = 512    // sessions
	bulkSize = 16_384 // sessions in a request

	maxAnnouncements = 1024 // waiting to begin

	// A node that has not answered after this time gets the items, too. Its stream may have stalled.
	bulkPatience       = 200 * time.Millisecond
	patiencePerSession = 250 * time.Microsecond
)

var errNotCovered = errors.New("the node didn't terminate and store all sessions")

// bulk has sessions with the same end.
type bulk struct {
	ids  []session.ID
	end  session.End
	made session.Instant // the items that may follow count as made then: see Engine.Confirm
}

// newBulk returns nil if there are few sessions, or their ends differ.
func newBulk(now session.Instant, ids []session.ID, endAt func(i int) *session.End) *bulk {
	if len(ids) < minBulk {
		return nil
	}
	first := endKey(endAt(0))
	for i := range ids {
		if endKey(endAt(i)) != first {
			return nil
		}
	}
	return &bulk{ids: ids, end: *endAt(0), made: now}
}

func (b *bulk) equal(other *bulk) bool {
	return endKey(&b.end) == endKey(&other.end) && slices.Equal(b.ids, other.ids)
}

// announcement is a bulk that takes the place of REVOKE items for a peer.
type announcement struct {
	*bulk
	peer  *peer
	parts []*wire.Report // the peer's answer; nil after a failure
}

// Announce begins to send many ends to all nodes. Call it before Table.Settle, and call done after that. It does not block.
func (e *Engine) Announce(endings []session.Ending) (done func()) {
	ids := make([]session.ID, len(endings))
	for i := range endings {
		ids[i] = endings[i].Session.ID
	}
	b := newBulk(e.cfg.Clock.Boot(), ids, func(i int) *session.End { return endings[i].Session.Ended })
	if b == nil {
		return func() {}
	}
	for _, p := range e.livePeers() {
		p.beginAnnouncement(b.made)
		select {
		case e.announcements <- announcement{bulk: b, peer: p}:
		default:
			e.revokeEach(p, b)
			p.endAnnouncement()
		}
	}
	return e.raising.begin(&b.end) // so that Changed leaves them out
}

func (p *peer) beginAnnouncement(at session.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.announcing == 0 || at < p.announcingSince {
		p.announcingSince = at
	}
	p.announcing++
}

func (p *peer) endAnnouncement() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.announcing--
}

// isAnnouncing reports whether an announcement that has begun until an instant may still be under way.
func (p *peer) isAnnouncing(until session.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.announcing > 0 && p.announcingSince <= until
}

// announceLoop sends announcements until ctx is done.
func (e *Engine) announceLoop(ctx context.Context) {
	var sending sync.WaitGroup
	defer sending.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-e.announcements:
			sending.Go(func() {
				defer a.peer.endAnnouncement() // last: Confirm must always find the announcement or the items
				var err error
				if a.parts, err = e.sendBulk(ctx, a.peer, a.bulk); err != nil {
					e.revokeEach(a.peer, a.bulk)
				}
				a.peer.announced.Store(&a)
			})
		}
	}
}

// revokeEach puts the ends of sessions into the outbox of a peer.
func (e *Engine) revokeEach(p *peer, b *bulk) {
	now := e.cfg.Clock.Boot()
	for _, r := range e.cfg.Table.Records(b.ids) {
		if r.Revoked == nil {
			continue
		}
		if it, ok := e.encoded(encodeRevoke(&r)); ok {
			e.put(p, sessionKey(r.ID), it, now, nil, nil)
			p.outbox.backdate(sessionKey(r.ID), b.made)
		}
	}
}

// sendBulk returns when a peer has ended and stored all sessions, and has reported what happened to their connections.
func (e *Engine) sendBulk(ctx context.Context, p *peer, b *bulk) (parts []*wire.Report, _ error) {
	e.bulks.Add(1)
	resume := sync.OnceFunc(func() { e.bulks.Add(-1) })
	defer resume()
	late := time.AfterFunc(bulkPatience+time.Duration(len(b.ids))*patiencePerSession, func() {
		resume()
		e.revokeEach(p, b)
	})
	defer late.Stop()
	for ids := range slices.Chunk(b.ids, bulkSize) {
		reply := &wire.Report{}
		err := e.request(ctx, p, wire.Kind_END_MANY, &wire.EndMany{Ids: joinIDs(ids), End: endMessage(&b.end)}, reply)
		if err = cmp.Or(err, within(maxName, reply.Error)); err == nil && int(reply.Covered) != len(ids) {
			err = errNotCovered
		}
		if err != nil {
			e.cfg.Log.Debug("ends are sent one by one", "node", p.name, "error", err)
			return nil, err
		}
		reply.Part = uint64(len(parts) + 1)
		parts = append(parts, reply)
	}
	return parts, nil
}

// orderBulk orders all ends of a kill at a node in one go. If that fails, it orders them one by one.
func (t *killTask) orderBulk(ctx context.Context, p *peer) {
	e := t.engine
	for p.isAnnouncing(t.start) { // its answer may be the one for this kill
		if !sleepUntil(ctx, e.cfg.Clock, e.cfg.Clock.Boot().Add(5*confirmEvery), nil) {
			return
		}
	}
	var parts []*wire.Report
	if a := p.announced.Swap(nil); a != nil && a.equal(t.bulk) {
		parts = a.parts
	} else {
		parts, _ = e.sendBulk(ctx, p, t.bulk) // it logs the error
	}
	if parts == nil {
		t.feed(p)
		return
	}
	t.mu.Lock()
	n := t.nodes[p.name]
	n.next, n.Acked, n.AckedAfter = n.Sessions, n.Sessions, e.cfg.Clock.Boot().Sub(t.start)
	t.mu.Unlock()
	for _, r := range parts {
		t.reported(p.name, r)
	}
}

// serveEndMany ends the sessions that this node knows, and stores their ends. The reply covers only those.
func (e *Engine) serveEndMany(ctx context.Context, body []byte) (proto.Message, error) {
	began, m := e.cfg.Clock.Boot(), &wire.EndMany{}
	if err := cmp.Or(decode(body, m), checkEnd(m.End)); err != nil {
		return nil, err
	}
	ids, err := splitIDs(m.Ids)
	if err != nil || m.End == nil || len(ids) > bulkSize {
		return nil, fmt.Errorf("ends of many sessions: %w", errMalformed)
	}
	e.bulks.Add(1)
	defer e.bulks.Add(-1)
	known, err := e.cfg.Table.MergeEnd(ids, endOf(m.End))
	if err != nil {
		return nil, err // the items that follow report it
	}
	report := &wire.Report{Covered: uint32(known)}
	if known == len(ids) {
		e.reports.fill(ctx, report, ids, began)
		report.Error = listing.Prefix(report.Error, maxName)
	}
	return report, nil
}
