// SPDX-License-Identifier: Apache-2.0

package replication

// Quiet reports whether this node owes other nodes nothing at the moment: it has applied what they have sent, and they
// have acknowledged its ends, sessions and reports. A process that stops then leaves no kill without an answer.
func (e *Engine) Quiet() bool {
	for _, q := range e.inbox.queues() {
		q.mu.Lock()
		waiting := len(q.list)
		q.mu.Unlock()
		if waiting > 0 {
			return false
		}
	}
	e.reports.mu.Lock()
	waiting := e.reports.ids
	e.reports.mu.Unlock()
	if waiting > 0 || e.working.Load() > 0 {
		return false
	}
	for _, p := range e.livePeers() {
		if p.outbox.owes() {
			return false
		}
	}
	return true
}

// owes reports whether an item waits that is not about activity.
func (o *outbox) owes() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	activity := &o.classes[classActivity]
	return len(o.byKey) > len(activity.fresh)+len(activity.sent)
}

// Knows reports whether a node is a live member whose clock this node has read.
func (e *Engine) Knows(node string) bool {
	for _, p := range e.livePeers() {
		if p.name == node {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.answeredAt != 0 && p.toldSince != 0
		}
	}
	return false
}
