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
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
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
	account, grants              string
	source                       netip.Addr
}

// occurrence is what repeats needs to know besides the record.
type occurrence struct {
	variant                  string // records with different variants are not repeats; must be one of a few constants
	fromClient, fromUpstream uint64 // the bytes of a closed connection

	// These are for connections and closes.
	openedIn *series // what add has returned for the opening of a closed connection; nil if another process got that
	passive  bool    // a browser has opened the connection
	noRoom   bool    // the trail is short of room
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
	if r.Grants != nil {
		key.grants = strings.Join(*r.Grants, "\n")
	}
	if r.Action == api.AuditClose { // one series has the connections and their ends
		key.action = api.AuditConnection
		key.reason = ""
		key.variant = ""
	}
	if key.action == api.AuditConnection && !key.session.IsZero() { // not each close has the user
		key.issuer = ""
		key.subject = ""
	}
	return key, false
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

// add writes a record, or makes it part of a sum. It returns the record's series, or nil if there are too many.
func (p *repeats) add(r api.AuditRecord, o occurrence) *series {
	var earlier []api.AuditRecord
	listed := true

	p.mu.Lock()
	s := p.seriesLocked(&r, o.variant)
	if s != nil {
		earlier, listed = s.add(&r, o)
	}
	p.mu.Unlock()

	if !listed {
		return s
	}

	if r.Action == api.AuditClose {
		r.Message = strings.TrimSuffix(payload(o.fromClient, o.fromUpstream)+"; "+r.Message, "; ")
	}
	p.writeAll(earlier)
	p.write(r)
	return s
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

// check writes the sums that are due, and forgets the series that have ended.
func (p *repeats) check() {
	var sums []api.AuditRecord
	now := time.Now()
	p.mu.Lock()
	for id, list := range p.bySession {
		p.bySession[id] = slices.DeleteFunc(list, func(s *series) bool {
			if s.presence.hasCalmedDown(now) {
				sums = s.takeSums(sums)
			}
			if now.Before(s.until) {
				return false
			}

			ended := !s.active
			sums = s.takeSums(sums)
			s.active = false
			s.until = now.Add(s.interval())
			if ended {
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
		sums = s.takeSums(sums)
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
		sums = s.takeSums(sums)
	}
	p.mu.Unlock()
	p.writeAll(sums)
}

// pending returns the sums that q selects, as they would be written now.
func (p *repeats) pending(q *api.AuditQuery) (sums []api.AuditRecord) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.series {
		sums = s.appendSums(sums)
	}
	return slices.DeleteFunc(sums, func(sum api.AuditRecord) bool { return !q.Matches(&sum) })
}

func (p *repeats) writeAll(sums []api.AuditRecord) {
	slices.SortFunc(sums, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
	for _, r := range sums {
		p.write(r)
		wait.Wake(p.written)
	}
}
