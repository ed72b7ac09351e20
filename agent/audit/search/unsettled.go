// SPDX-License-Identifier: Apache-2.0

package search

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// unsettledAccess is an access whose history later records can still change.
type unsettledAccess struct {
	history *history
	index   int // in history.accesses
	live    int // the connections that the history's latest access can still have
}

func (u unsettledAccess) position(node string) position {
	a := &u.history.accesses[u.index]
	return position{a.first, node, a.line}
}

// liveKey is what a live connection and its records have in common.
type liveKey struct {
	session session.ID
	service string
	source  netip.Addr
}

// listUnsettled returns the latest accesses, oldest first. Only the live connections tell which of them still last.
func (snap *snapshot) listUnsettled() (list []unsettledAccess) {
	add := func(h *history, live int) {
		for i := range h.accesses {
			list = append(list, unsettledAccess{h, i, live})
		}
	}

	// A sum changes only the histories of its own session, so the snapshot shares all others with the index.
	t := tracker{}
	maps.Copy(t, snap.index.unsettled)
	isCloned := map[session.ID]bool{}
	line := uint64(firstUnwritten)
	for _, r := range snap.unwritten {
		if !isCloned[r.Session] {
			isCloned[r.Session] = true
			t[r.Session] = cloneHistories(t[r.Session])
		}
		t.add(&r, line, place{})
		line++
	}

	live := map[liveKey]int{}
	for _, c := range snap.live {
		live[liveKey{c.Session, c.Service, c.Source.Addr()}]++
	}

	isRecorded := map[liveKey]bool{}
	for id, histories := range t {
		for _, h := range histories {
			key := liveKey{id, h.service, h.source}
			isRecorded[key] = isRecorded[key] || h.isOpen()
			add(h, live[key])
		}
	}

	// The record of a live connection can be lost, have expired, or be on its way.
	unrecorded := tracker{}
	for _, c := range snap.live {
		if !isRecorded[liveKey{c.Session, c.Service, c.Source.Addr()}] {
			unrecorded.add(recordOf(c), line, place{})
			line++
		}
	}
	for _, histories := range unrecorded {
		for _, h := range histories {
			add(h, h.latest().open)
		}
	}

	slices.SortFunc(list, func(a, b unsettledAccess) int { return a.position("").compare(b.position("")) })
	return list
}

func recordOf(c api.ConnectionInfo) *api.AuditRecord {
	return &api.AuditRecord{Time: c.Opened.Round(0), Action: api.AuditConnection, Session: c.Session,
		Service: c.Service, Source: c.Source, Issuer: c.Issuer, Subject: c.Subject, UserName: c.User}
}
