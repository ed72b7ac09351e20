// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/auditline"
	"github.com/curfew-proxy/curfew/agent/session"
)

var accessFinder = finder[api.AuditedAccess]{kind: kindAccesses, find: findAccesses, olderQueries: accessQueries}

// accessSize is about the length of an access as JSON, without its names.
const accessSize = 400

func findAccesses(ctx context.Context, snap *snapshot, q *api.AuditSearch, p *page[api.AuditedAccess]) {
	list := accessList{snap, q, p}
	list.addUnsettled()

	for _, f := range slices.Backward(snap.index.files) {
		if f.err != nil && f.records.overlaps(q) {
			p.unreadable = f.err
		}
		if !f.reach.overlaps(q) || !p.wantsAnyOf(f.reach) {
			continue
		}

		settled, err := snap.index.replay(ctx, f)
		if err != nil {
			p.unreadable = err
		}
		for _, histories := range settled {
			for _, h := range histories {
				list.add(h, false)
			}
		}
	}
}

// replay makes the histories again that were settled at the end of a file.
func (x *index) replay(ctx context.Context, f *file) (tracker, error) {
	t := tracker{}
	for _, lines := range f.lines {
		if lines.file < x.expired {
			continue
		}

		err := x.files[lines.file-x.expired].linesAt(ctx, lines.offsets, func(text []byte) bool {
			if l, ok := auditline.Skim(text); ok {
				t.add(&l.Record, l.N, place{})
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return t, nil
}

// accessList adds the accesses that a search selects to a page.
type accessList struct {
	snap *snapshot
	q    *api.AuditSearch
	page *page[api.AuditedAccess]
}

// liveKey is what a live connection and its records have in common.
type liveKey struct {
	session session.ID
	service string
	source  netip.Addr
}

// addUnsettled adds the latest accesses. Only the live connections tell which of them still last.
func (l accessList) addUnsettled() {
	t := l.snap.index.unsettled.clone()
	line := uint64(firstUnwritten)
	for _, r := range l.snap.unwritten {
		t.add(&r, line, place{})
		line++
	}

	isLive := map[liveKey]bool{}
	for _, c := range l.snap.live {
		isLive[liveKey{c.Session, c.Service, c.Source.Addr()}] = true
	}

	isRecorded := map[liveKey]bool{}
	for id, histories := range t {
		for _, h := range histories {
			key := liveKey{id, h.service, h.source}
			isRecorded[key] = isRecorded[key] || h.isOpen()
			l.add(h, h.isOpen() && isLive[key])
		}
	}

	// The record of a live connection can be lost, have expired, or be on its way.
	unrecorded := tracker{}
	for _, c := range l.snap.live {
		if !isRecorded[liveKey{c.Session, c.Service, c.Source.Addr()}] {
			unrecorded.add(recordOf(c), line, place{})
			line++
		}
	}
	for _, histories := range unrecorded {
		for _, h := range histories {
			l.add(h, true)
		}
	}
}

func recordOf(c api.ConnectionInfo) *api.AuditRecord {
	return &api.AuditRecord{Time: c.Opened.Round(0), Action: api.AuditConnection, Session: c.Session,
		Service: c.Service, Source: c.Source, Issuer: c.Issuer, Subject: c.Subject, UserName: c.User}
}

// add adds the accesses of a history. If it is live, its latest access still lasts.
func (l accessList) add(h *history, isLive bool) {
	filter := api.AuditQuery{Subject: l.q.Subject, Person: l.q.Person, Service: l.q.Service, OwnService: l.q.OwnService}
	user := &h.user
	if !filter.Matches(&api.AuditRecord{Service: h.service, Issuer: user.Issuer, Subject: user.Subject,
		UserName: user.UserName, UPN: user.UPN, Email: user.Email}) {
		return
	}

	names := user.Issuer + user.Subject + user.UserName + user.UPN + user.Email + h.service + h.account
	for i, a := range h.accesses {
		lasts := isLive && i == len(h.accesses)-1
		reach := a.reach()
		if lasts || (a.open > 0 && a.endedBy.IsZero()) {
			reach.include(l.snap.taken)
		}

		if reach.overlaps(l.q) {
			at := position{a.first, l.snap.node, a.line}
			l.page.add(result[api.AuditedAccess]{at, h.describe(a, l.snap.node, lasts), accessSize + len(names)})
		}
	}
}

func (h *history) describe(a access, node string, lasts bool) api.AuditedAccess {
	d := api.AuditedAccess{Node: node, Issuer: h.user.Issuer, Subject: h.user.Subject, UserName: h.user.UserName,
		UPN: h.user.UPN, Email: h.user.Email, Session: a.session, Service: h.service, Account: h.account,
		Source: h.source, From: a.first, FromUnknown: a.open < 0, Connections: a.opened - min(a.open, 0),
		Summed: a.summed}

	switch {
	case lasts:
		d.Ended = api.AccessOpen
	case a.open > 0:
		d.Ended = api.AccessEndUnknown
		d.LastSeen = a.last
		d.EndedBy = a.endedBy
		d.Limit = a.limit
	default:
		d.Ended = a.reason
		d.To = a.last
	}
	return d
}

// accessQueries returns what to ask a node of an earlier release. An access can have begun at any time.
func accessQueries(q api.AuditQuery) []api.AuditQuery {
	return []api.AuditQuery{
		{Action: api.AuditConnection, Service: q.Service, Subject: q.Subject},
		{Action: api.AuditClose, Service: q.Service, Subject: q.Subject},
		{Action: api.AuditEnd, Subject: q.Subject},
		{Action: api.AuditGap},
	}
}
