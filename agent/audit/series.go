// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// series is a run of records with the same key. The lock of repeats guards it.
type series struct {
	key      seriesKey
	until    time.Time // the end of the interval
	active   bool      // something happened in this interval
	tallies  []*tally
	presence presence // only for connections
}

// recordKind divides the records of a series. Only a series of connections has several kinds: its openings, its
// ordinary closes, and one for each other cause of a close.
type recordKind struct{ action, reason, variant string }

var (
	kindOpening       = recordKind{action: api.AuditConnection}
	kindOrdinaryClose = recordKind{action: api.AuditClose}

	ordinaryCloses = []session.Reason{session.ReasonClientClosed, session.ReasonUpstreamClosed, session.ReasonKeepAlive}
)

func kindOf(r *api.AuditRecord, variant string) recordKind {
	if r.Action == api.AuditClose && slices.Contains(ordinaryCloses, session.Reason(r.Reason)) {
		return kindOrdinaryClose
	}
	return recordKind{r.Action, r.Reason, variant}
}

// tally counts the records of one kind.
type tally struct {
	kind   recordKind
	listed int              // were written as they came
	sum    *api.AuditRecord // that waits, or nil
}

func (s *series) tallyOf(kind recordKind) *tally {
	for _, t := range s.tallies {
		if t.kind == kind {
			return t
		}
	}

	t := &tally{kind: kind}
	s.tallies = append(s.tallies, t)
	return t
}

func (s *series) interval() time.Duration {
	if s.key.action == api.AuditRefusal {
		return refusalInterval
	}
	return connectionInterval
}

// add takes a record, and reports whether to write it. The caller must write the earlier sums before it, so that a
// reader of the trail can count the open connections.
func (s *series) add(r *api.AuditRecord, o occurrence) (earlier []api.AuditRecord, listed bool) {
	s.active = true
	t := s.tallyOf(kindOf(r, o.variant))

	listed = t.listed == 0
	switch r.Action {
	case api.AuditRefusal:
		listed = t.listed < listedRefusals
	case api.AuditConnection:
		listed = s.presence.opened(r.Time, o, listed)
	case api.AuditClose:
		listed = s.presence.closed(r.Time, o, listed, o.openedIn == s)
	}
	if listed {
		t.listed++
		return s.takeSums(nil), true
	}

	if t.kind == kindOrdinaryClose { // one sum has the connections and their ordinary ends
		t = s.tallyOf(kindOpening)
	}
	t.extendTo(r)
	if r.UpstreamConnection != 0 { // only this record leads from the server's log to the person
		return nil, true
	}

	n := &t.sum.Repeats
	if r.Action == t.kind.action {
		n.Count++
	}
	if r.Action == api.AuditClose {
		n.Closed++
		n.BytesFromClient += o.fromClient
		n.BytesFromUpstream += o.fromUpstream
	}
	return nil, false
}

// extendTo makes a record the last one of the sum. It does not count it.
func (t *tally) extendTo(r *api.AuditRecord) {
	if t.sum == nil {
		t.sum = &api.AuditRecord{Repeats: api.AuditedRepeats{Since: r.Time}}
	}

	counts := t.sum.Repeats
	*t.sum = *r
	t.sum.Action = t.kind.action
	t.sum.Reason = t.kind.reason
	t.sum.UpstreamConnection = 0
	t.sum.Repeats = counts
}

// appendSums appends the records of the waiting sums. Their messages are for programs that do not know Repeats, too.
func (s *series) appendSums(list []api.AuditRecord) []api.AuditRecord {
	for _, t := range s.tallies {
		if t.sum == nil {
			continue
		}

		r := *t.sum
		n := &r.Repeats
		n.Unbroken = s.key.action == api.AuditConnection && !s.presence.hidden.pause
		n.NoRoom = s.presence.hidden.noRoom

		message := fmt.Sprintf("%d more in %v", n.Count, r.Time.Sub(n.Since).Round(time.Second))
		if n.Closed > 0 {
			message += fmt.Sprintf("; %d closed, %s", n.Closed, payload(n.BytesFromClient, n.BytesFromUpstream))
		} else if r.Message != "" {
			message += "; latest: " + r.Message
		}
		r.Message = message
		list = append(list, r)
	}
	return list
}

// takeSums is appendSums, and begins new sums.
func (s *series) takeSums(list []api.AuditRecord) []api.AuditRecord {
	list = s.appendSums(list)
	for _, t := range s.tallies {
		t.sum = nil
	}
	s.presence.hidden = hidden{}
	return list
}
