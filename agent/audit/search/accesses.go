// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

var accessFinder = finder[api.AuditedAccess]{kind: kindAccesses, find: findAccesses}

// accessSize is about the length of an access as JSON, without its names.
const accessSize = 400

func findAccesses(ctx context.Context, snap *snapshot, q *filter, p *page[api.AuditedAccess]) {
	list := accessList{snap, q, p}
	list.addUnsettled()

	var blocks []block
	for _, f := range snap.index.files {
		if f.err != nil && f.records.overlaps(q) {
			p.unreadable = f.err
		}
		for _, b := range f.blocks {
			if b.lines[0].file < snap.index.expired { // without its opening, an access seems to begin at its close
				b.starts = b.reach
			}
			if b.reach.overlaps(q) && p.wantsAnyOf(b.starts) {
				blocks = append(blocks, b)
			}
		}
	}

	// The newest blocks fill the page, which then has no use for the others.
	slices.SortFunc(blocks, func(a, b block) int { return b.starts.last.Compare(a.starts.last) })
	wanted := tagsFor(q, snap.index.people)
	for _, b := range blocks {
		if !p.wantsAnyOf(b.starts) {
			break
		}

		settled, err := snap.index.replay(ctx, b, wanted)
		if err != nil {
			p.unreadable = err
		}
		for _, histories := range settled {
			for _, h := range histories {
				for i := range h.accesses {
					list.add(h, i, 0)
				}
			}
		}
	}
}

// accessList adds the accesses that a search selects to a page.
type accessList struct {
	snap *snapshot
	q    *filter
	page *page[api.AuditedAccess]
}

// addUnsettled adds the latest accesses, from the start of the page until it is full.
func (l accessList) addUnsettled() {
	list := l.snap.unsettled()
	end := sort.Search(len(list), func(i int) bool { return l.page.isOnEarlierPage(list[i].position(l.snap.node)) })

	for _, u := range slices.Backward(list[:end]) {
		if !l.page.wants(u.position(l.snap.node)) {
			break
		}
		l.add(u.history, u.index, u.live)
	}
}

// add adds the access of a history with index i. Live counts the connections that its latest access can still have.
func (l accessList) add(h *history, i, live int) {
	user := &h.user
	sample := api.AuditRecord{Time: l.q.Since, Node: l.q.Node, Service: h.service, Issuer: user.Issuer,
		Subject: user.Subject, UserName: user.UserName, UPN: user.UPN, Email: user.Email}
	if !l.q.selects(&sample) {
		return
	}

	a := h.accesses[i]
	lasts := live > 0 && h.isOpen() && i == len(h.accesses)-1
	longest := a
	if lasts || (a.open > 0 && a.endedBy.IsZero()) {
		longest.include(l.snap.taken)
	}

	addsUp := a.open == 0 || (lasts && a.open == live)
	l.noteDoubts(&longest, addsUp)

	at := position{a.first, l.snap.node, a.line}
	if longest.reach().overlaps(l.q) && l.page.wants(at) {
		names := user.Issuer + user.Subject + user.UserName + user.UPN + user.Email + h.service + h.account
		size := accessSize + len(names) + len(strings.Join(union(h.grants, a.laterGrants), `","`))
		l.page.add(result[api.AuditedAccess]{at, h.describe(a, l.snap.node, lasts), size})
	}
}

// noteDoubts notes what the trail does not know about an access in the period.
func (l accessList) noteDoubts(a *access, addsUp bool) {
	d := &l.page.doubts
	for _, sum := range a.sums {
		d.noRoom = d.noRoom || (sum.noRoom && sum.overlaps(l.q))
		d.inSum = d.inSum || sum.surrounds(l.q)
	}

	if !addsUp && a.doubt(l.snap.gaps, l.snap.index.crashes).overlaps(l.q) {
		_, gapsInPeriod := joinOverlapping(l.snap.gaps, l.q) // these have a notice of their own
		d.afterGap = gapsInPeriod == 0
	}
}

func (h *history) describe(a access, node string, lasts bool) api.AuditedAccess {
	d := api.AuditedAccess{Node: node, Issuer: h.user.Issuer, Subject: h.user.Subject, UserName: h.user.UserName,
		UPN: h.user.UPN, Email: h.user.Email, Session: a.session, Service: h.service, Account: h.account,
		Source: h.source, From: a.first, FromUnknown: a.open < 0, Connections: a.opened - min(a.open, 0),
		Summed: len(a.sums) > 0}
	if grants := union(h.grants, a.laterGrants); len(grants) > 0 {
		d.Grants = &grants
	}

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
		if a.closedIn != a.session {
			d.LastSession = a.closedIn
		}
	}
	return d
}
