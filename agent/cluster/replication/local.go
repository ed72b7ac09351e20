// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Changed sends a change of a session to all nodes. Call it from session.Peers.Changed. It does not block.
func (e *Engine) Changed(r session.Record) {
	switch {
	case r.Revoked != nil:
		if e.raising.covers(r.Revoked) {
			return // the cutoff or the announcement is enough
		}
		if it, ok := e.encoded(encodeRevoke(&r)); ok {
			e.tell(sessionKey(r.ID), it, 0, nil)
			e.gossip(revokeName(r.ID), it)
		}
	case r.Active == 0:
		e.Validated(r)
	default:
		whole := sync.OnceValues(func() (item, bool) { return e.encoded(encodeCreate(&r)) })
		if it, ok := e.encoded(encodeActivity(&r)); ok {
			e.tell(sessionKey(r.ID), it, min(batchActivity, r.IdleTimeout/80), whole)
		}
	}
}

// Validated sends a session that the provider has confirmed to all nodes. Call it from session.Peers.Validated.
func (e *Engine) Validated(r session.Record) {
	if it, ok := e.encoded(encodeCreate(&r)); ok {
		e.tell(sessionKey(r.ID), it, 0, nil)
		e.gossip("c/"+string(r.ID[:]), it)
	}
}

func revokeName(id session.ID) string { return "r/" + string(id[:]) }

// encoded returns false and logs the error if an item could not be encoded.
func (e *Engine) encoded(it item, err error) (item, bool) {
	if err != nil {
		e.cfg.Counts.Inc(CountTooLong)
		e.retryLog.Error(e.cfg.Log, "session not sent to other nodes", "error", err)
	}
	return it, err == nil
}

// tell puts an item into the outbox of every live peer.
func (e *Engine) tell(key outboxKey, it item, delay time.Duration, whole func() (item, bool)) {
	due := e.cfg.Clock.Boot().Add(delay)
	for _, p := range e.livePeers() {
		e.put(p, key, it, due, nil, whole)
	}
}

// put puts an item into the outbox of a peer; see outbox.put.
func (e *Engine) put(p *peer, key outboxKey, it item, due session.Instant, task *killTask, whole func() (item, bool)) {
	p.outbox.put(key, it, due, task, whole)
	e.deliveries.add(p, due)
}

// gossip broadcasts an item, if it fits a packet.
func (e *Engine) gossip(key string, it item) {
	w := e.writer()
	it.number = 0
	w.add(&it)
	b := w.message()
	if len(b) > maxGossip {
		return // the outbox delivers it
	}
	e.seen.add(b)
	_ = e.cfg.Network.Broadcast(key, b) // like a lost message: the outbox delivers it
}

// Raise ends the sessions that a cutoff applies to, on every node. It returns the sessions that ended here, also with an error,
// which means that the cutoff is not stored.
func (e *Engine) Raise(w session.Cutoff) (endings []session.Ending, err error) {
	err = e.RaiseInParts(w, func(part []session.Ending) { endings = append(endings, part...) })
	return endings, err
}

// RaiseInParts is Raise without the list: see session.Table.RaiseInParts.
func (e *Engine) RaiseInParts(w session.Cutoff, use func([]session.Ending)) error {
	if w.End.At.IsZero() { // must be the same on all nodes
		w.End.At = e.cfg.Clock.Wall()
	}
	it, err := encodeCutoff(&w)
	if err != nil {
		return fmt.Errorf("raise cutoff: %w", err)
	}
	defer e.raising.begin(&w.End)()
	_, err = e.cfg.Table.RaiseInParts(w, func() {
		e.tell(outboxKey{kind: wire.Item_CUTOFF, name: cutoffName(&w)}, it, 0, nil)
		e.gossip(cutoffName(&w), it)
	}, use)
	return err
}

// raise applies the cutoff of another node.
func (e *Engine) raise(w session.Cutoff) (news bool, err error) {
	defer e.raising.begin(&w.End)()
	return e.cfg.Table.RaiseInParts(w, func() {}, func(part []session.Ending) { e.recent.add(part, e.cfg.Clock.Boot()) })
}

func cutoffName(w *session.Cutoff) string {
	return fmt.Sprintf("w/%s\x00%s\x00%s\x00%s\x00%x\x00%t", w.Issuer, w.Subject, w.SID, w.Origin.Node, w.Origin.Boot, w.Fresh != 0)
}

// raising has the ends of cutoffs that are being raised, and of announcements. Each node ends those sessions itself, so these
// ends are not sent one by one.
type raising struct {
	mu   sync.Mutex
	ends map[session.End]int
}

// endKey returns a key for an end. Equal ends have equal keys.
func endKey(e *session.End) session.End {
	key := *e
	key.At = time.Unix(0, e.At.UnixNano())
	return key
}

// begin adds the end of a cutoff. The caller must call done when the sessions have ended.
func (r *raising) begin(end *session.End) (done func()) {
	name := endKey(end)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ends[name]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.ends[name]--; r.ends[name] == 0 {
			delete(r.ends, name)
		}
	}
}

func (r *raising) covers(end *session.End) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.ends) > 0 && r.ends[endKey(end)] > 0
}
