// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

const (
	// A series has one sum for each interval, and ends after an interval in which nothing happened.
	connectionInterval = 4 * time.Hour
	refusalInterval    = time.Hour
	// listedRefusals is how many refusals at the beginning of a series have records of their own.
	listedRefusals = 3
	// maxSeries limits the series of known users. Beyond it, records are written as they come.
	maxSeries = 1 << 15
	// checkInterval is how often repeats looks for intervals that are over.
	checkInterval = time.Minute
)

// seriesKey says which records are repeats of each other. A stranger can choose only the reason, from a short list.
type seriesKey struct {
	action, reason, variant      string
	session                      session.ID
	issuer, subject, by, service string
	account                      string
	source                       netip.Addr
}

// occurrence is what repeats needs to know besides the record.
type occurrence struct {
	variant                  string // records with different variants are not repeats; must be one of a few constants
	fromClient, fromUpstream uint64 // the bytes of a closed connection
}

func keyOf(r *api.AuditRecord, variant string) (key seriesKey, stranger bool) {
	key = seriesKey{action: r.Action, reason: r.Reason, variant: variant}
	if r.Session.IsZero() && r.Subject == "" && r.By == "" {
		return key, true
	}
	key.session, key.issuer, key.subject, key.by = r.Session, r.Issuer, r.Subject, r.By
	key.service, key.account, key.source = r.Service, r.Account, r.Source.Addr()
	if variant == variantRequest {
		key.source = netip.Addr{}
	}
	if reason := session.Reason(r.Reason); r.Action == api.AuditClose &&
		(reason == session.ReasonClientClosed || reason == session.ReasonUpstreamClosed) {
		key.action, key.reason = api.AuditConnection, "" // one sum has the connections and their ordinary ends
	}
	return key, false
}

// series is a run of records with the same key.
type series struct {
	key    seriesKey
	until  time.Time        // the end of the interval
	active bool             // something happened in this interval
	listed int              // records of key.action that were written as they came
	closed bool             // the same for the first close among connections
	sum    *api.AuditRecord // of this interval, or nil
}

// repeats sums up connections and refusals, so that their number does not decide the size of the trail. It is safe for
// concurrent use.
type repeats struct {
	write   func(api.AuditRecord)
	written chan struct{} // has room for one, and says that sums were written

	mu        sync.Mutex
	series    map[seriesKey]*series
	bySession map[session.ID][]*series
	timer     *time.Timer // runs while there are series
}

// add writes a record if it is among the first of its series. Otherwise the record becomes part of a sum.
func (p *repeats) add(r api.AuditRecord, o occurrence) {
	p.mu.Lock()
	s := p.seriesLocked(&r, o.variant)
	summed := s != nil && s.add(&r, o)
	p.mu.Unlock()
	if summed {
		return
	}
	if r.Action == api.AuditClose {
		r.Message = strings.TrimSuffix(payload(o.fromClient, o.fromUpstream)+"; "+r.Message, "; ")
	}
	p.write(r)
}

func payload(fromClient, fromUpstream uint64) string {
	return fmt.Sprintf("%d bytes from the client, %d from the upstream", fromClient, fromUpstream)
}

// seriesLocked returns the series of a record, or nil if there are too many.
func (p *repeats) seriesLocked(r *api.AuditRecord, variant string) *series {
	key, stranger := keyOf(r, variant)
	if s := p.series[key]; s != nil || len(p.series) >= maxSeries && !stranger {
		return s
	}
	if p.timer == nil {
		p.series, p.bySession = map[seriesKey]*series{}, map[session.ID][]*series{}
		p.timer = time.AfterFunc(checkInterval, p.check)
	}
	s := &series{key: key}
	s.until = r.Time.Add(s.interval())
	p.series[key] = s
	p.bySession[key.session] = append(p.bySession[key.session], s)
	return s
}

func (s *series) interval() time.Duration {
	if s.key.action == api.AuditRefusal {
		return refusalInterval
	}
	return connectionInterval
}

// add reports whether it has added a record to the sum.
func (s *series) add(r *api.AuditRecord, o occurrence) (summed bool) {
	s.active = true
	own := r.Action == s.key.action
	switch {
	case own && (s.listed == 0 || r.Action == api.AuditRefusal && s.listed < listedRefusals):
		s.listed++
		return false
	case !own && !s.closed:
		s.closed = true
		return false
	case s.sum == nil:
		s.sum = &api.AuditRecord{Repeats: api.AuditedRepeats{Since: r.Time}}
	}
	n := s.sum.Repeats
	if own {
		n.Count++
	}
	if r.Action == api.AuditClose {
		n.Closed++
		n.BytesFromClient, n.BytesFromUpstream = n.BytesFromClient+o.fromClient, n.BytesFromUpstream+o.fromUpstream
	}
	*s.sum = *r
	s.sum.Action, s.sum.Reason, s.sum.Repeats = s.key.action, s.key.reason, n
	return true
}

// appendSum appends the record of the sum, if there is one. Its message is for programs that do not know Repeats, too.
func (s *series) appendSum(list []api.AuditRecord) []api.AuditRecord {
	if s.sum == nil {
		return list
	}
	r, n := *s.sum, s.sum.Repeats
	message := fmt.Sprintf("%d more in %v", n.Count, r.Time.Sub(n.Since).Round(time.Second))
	if n.Closed > 0 {
		message += fmt.Sprintf("; %d closed, %s", n.Closed, payload(n.BytesFromClient, n.BytesFromUpstream))
	} else if r.Message != "" {
		message += "; the last: " + r.Message
	}
	r.Message = message
	return append(list, r)
}

// check writes the sums of the intervals that are over, and forgets the series that have ended.
func (p *repeats) check() {
	var sums []api.AuditRecord
	now := time.Now()
	p.mu.Lock()
	for id, list := range p.bySession {
		p.bySession[id] = slices.DeleteFunc(list, func(s *series) bool {
			if now.Before(s.until) {
				return false
			}
			ended := !s.active
			sums = s.appendSum(sums)
			if s.sum, s.active, s.until = nil, false, now.Add(s.interval()); ended {
				delete(p.series, s.key)
			}
			return ended
		})
		if len(p.bySession[id]) == 0 {
			delete(p.bySession, id)
		}
	}
	if len(p.series) > 0 {
		p.timer.Reset(checkInterval)
	} else {
		p.series, p.bySession, p.timer = nil, nil, nil
	}
	p.mu.Unlock()
	p.writeAll(sums)
}

// endSession writes the sums of a session, and forgets its series.
func (p *repeats) endSession(id session.ID) {
	var sums []api.AuditRecord
	p.mu.Lock()
	for _, s := range p.bySession[id] {
		sums = s.appendSum(sums)
		delete(p.series, s.key)
	}
	delete(p.bySession, id)
	p.mu.Unlock()
	p.writeAll(sums)
}

// flush writes all sums.
func (p *repeats) flush() {
	var sums []api.AuditRecord
	p.mu.Lock()
	for _, s := range p.series {
		sums, s.sum = s.appendSum(sums), nil
	}
	p.mu.Unlock()
	p.writeAll(sums)
}

// pending returns the sums that q selects, as they would be written now.
func (p *repeats) pending(q *api.AuditQuery) (sums []api.AuditRecord) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.series {
		if s.sum != nil && q.Matches(s.sum) {
			sums = s.appendSum(sums)
		}
	}
	return sums
}

func (p *repeats) writeAll(sums []api.AuditRecord) {
	slices.SortFunc(sums, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
	for _, r := range sums {
		p.write(r)
		select {
		case p.written <- struct{}{}:
		default:
		}
	}
}
