// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// groupWait is how long the end of a session waits for others that share its record.
const groupWait = 10 * time.Millisecond

// groupSize is how many sessions share a line of the log.
const groupSize = 10 * maxPerRecord

// endGroups collects the ends of large orders: see session.Ending.OneOfMany. The zero value is ready.
type endGroups struct {
	flushing sync.Mutex // so that Recorder.Flush waits for the flush of a timer

	mu    sync.Mutex
	byEnd map[session.End][][]api.AuditedSession // nil unless a flush is due
}

// add adds a session. Flush runs on another goroutine, beside the further ends.
func (g *endGroups) add(end session.End, s api.AuditedSession, flush func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byEnd == nil {
		g.byEnd = map[session.End][][]api.AuditedSession{}
		time.AfterFunc(groupWait, flush)
	}

	// One long list would be copied again and again as it grows.
	parts := g.byEnd[end]
	if len(parts) == 0 || len(parts[len(parts)-1]) == groupSize {
		parts = append(parts, make([]api.AuditedSession, 0, groupSize))
		g.byEnd[end] = parts
	}

	last := &parts[len(parts)-1]
	*last = append(*last, s)
}

func (g *endGroups) take() (all map[session.End][][]api.AuditedSession) {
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
	r.ends.add(end, user.session(s.ID), r.flushEnds)
}

func (r *Recorder) flushEnds() {
	r.ends.flushing.Lock()
	defer r.ends.flushing.Unlock()

	for end, parts := range r.ends.take() {
		for _, list := range parts {
			r.addEnds(end, list)
		}
	}
}

func (r *Recorder) addEnds(end session.End, list []api.AuditedSession) {
	r.Log.Info("sessions ended", "count", len(list), "reason", end.Reason, "by", end.By)

	record := r.dated(api.AuditRecord{Action: api.AuditEnd, By: end.By, Reason: string(end.Reason), Message: end.Message})
	free := roomBeside(&record)
	for len(list) > 0 {
		record.Sessions = new(fill(&room{bytes: free, empty: true}, &list))
		r.write(record)
	}
}
