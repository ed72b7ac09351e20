// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// groupWait is how long the end of a session waits for others that share its record.
const groupWait = 100 * time.Millisecond

// endGroups collects the ends of large orders: see session.Ending.OneOfMany. The zero value is ready.
type endGroups struct {
	mu    sync.Mutex
	byEnd map[session.End][]api.AuditedSession // nil unless a flush is due
}

// add adds a session. It returns the sessions of its end when they are enough for a record.
func (g *endGroups) add(end session.End, s api.AuditedSession, flush func()) (full []api.AuditedSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byEnd == nil {
		g.byEnd = map[session.End][]api.AuditedSession{}
		time.AfterFunc(groupWait, flush)
	}
	list := g.byEnd[end]
	list = append(slices.Grow(list, maxPerRecord-len(list)), s)
	if len(list) == maxPerRecord {
		full, list = list, nil
	}
	g.byEnd[end] = list
	return full
}

func (g *endGroups) take() (all map[session.End][]api.AuditedSession) {
	g.mu.Lock()
	defer g.mu.Unlock()
	all, g.byEnd = g.byEnd, nil
	return all
}

// endedAmongMany is SessionEnded for a session that shares its record, and its line in the log, with others.
func (r *Recorder) endedAmongMany(s *session.Session) {
	end, user := *s.Ended, r.complete(namesOf(&s.Identity))
	r.Metrics.SessionEnded(end.Reason)
	r.repeats.endSession(s.ID)
	r.Publish(user.event(api.Event{Type: api.EventSessionEnded, Session: s.ID, Reason: end.Reason, By: end.By,
		Detail: end.Message}))
	r.addEnds(end, r.ends.add(end, user.session(s.ID), r.flushEnds))
}

func (r *Recorder) flushEnds() {
	for end, list := range r.ends.take() {
		r.addEnds(end, list)
	}
}

func (r *Recorder) addEnds(end session.End, list []api.AuditedSession) {
	for len(list) > 0 {
		record := r.dated(api.AuditRecord{Action: api.AuditEnd, By: end.By, Reason: string(end.Reason), Message: end.Message})
		record.Sessions = new(fill(&room{bytes: roomBeside(&record), empty: true}, &list))
		r.Log.Info("sessions ended", "count", len(record.Listed()), "reason", end.Reason, "by", end.By)
		r.write(record)
	}
}
