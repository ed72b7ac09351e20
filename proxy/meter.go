// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/heartbeat"
)

// downloadRate is the rate above which opaque data of the upstream is activity, in bytes a second.
const downloadRate = 1 << 10

// meter reports the activity of a person's connection whose payload is opaque. It is safe for concurrent use.
type meter struct {
	activity *session.Activity
	clock    session.Clock

	download heartbeat.Transfer // only fromUpstream uses it

	mu         sync.Mutex
	heartbeats *heartbeat.Detector // nil if they are activity
	waiting    bool                // the client's last use has no answer yet
}

// newMeter takes over the activity of a connection. KeepAlives says whether heartbeats are activity.
func newMeter(c *conn, keepAlives bool) *meter {
	m := &meter{activity: &c.record.Activity, clock: c.proxy.cfg.Clock}
	m.download.Rate = downloadRate
	m.download.Restart(time.Duration(m.clock.Coarse()))
	if !keepAlives {
		isDatabase := c.service.newHandler != nil
		m.heartbeats = &heartbeat.Detector{NoReceipts: isDatabase}
	}
	m.activity.Follow(!keepAlives)
	return m
}

// notes returns the functions that the relay calls with the size of each read, for each end.
func (r *relay) notes() [2]func(int) {
	switch a := &r.record.Activity; {
	case r.talk != nil:
		return [2]func(int){r.talk.noteClient, r.talk.noteUpstream}
	case !r.ofPerson():
		return [2]func(int){a.NoteClient, a.NoteUpstream}
	}
	m := newMeter(r.conn, r.countsKeepAlives())
	return [2]func(int){m.fromClient, m.fromUpstream}
}

// takeOverRequest makes a request that a tracker has seen wait like one that the meter has seen. Call it before any
// other method.
func (m *meter) takeOverRequest() {
	if m.heartbeats != nil && m.activity.Pending() {
		m.waiting = true
		m.activity.AddWaiting(1)
		m.activity.SetPending(false)
	}
}

func (m *meter) fromClient(n int) {
	m.activity.NoteClient(n)
	if m.heartbeats != nil && m.isRequest(time.Duration(m.clock.Coarse()), n) {
		m.activity.NoteUse()
	}
}

func (m *meter) fromUpstream(n int) {
	m.activity.NoteUpstream(n)
	now := time.Duration(m.clock.Coarse())
	m.download.Restart(time.Duration(m.activity.LastUse()))
	sustained := m.download.Add(now, n)
	if m.heartbeats != nil && m.isAnswer(now, n) || sustained {
		m.activity.NoteUse()
	}
}

// isRequest notes data of the client, and reports whether it is use.
func (m *meter) isRequest(now time.Duration, n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	use := !m.heartbeats.FromClient(now, n)
	if use && !m.waiting {
		m.waiting = true
		m.activity.AddWaiting(1)
	}
	return use
}

// isAnswer notes data of the upstream, and reports whether it is use.
func (m *meter) isAnswer(now time.Duration, n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.heartbeats.FromServer(now, n) {
		return false
	}
	use := m.waiting || m.activity.Both
	if m.waiting {
		m.waiting = false
		m.activity.AddWaiting(-1)
	}
	return use
}
