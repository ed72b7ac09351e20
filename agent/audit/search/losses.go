// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// addLoss adds a time in which records were lost to a list of a file.
func addLoss(list []span, lost span) []span {
	if len(list) < maxGapsPerFile {
		return append(list, lost)
	}

	list[len(list)-1] = list[len(list)-1].join(lost)
	return list
}

// gapUntil returns when records can have been lost, if the next record reports a gap. An agent writes such a record at
// most once an hour, but not while its disk is full.
func (x *index) gapUntil(reported time.Time) span {
	return spanOfTimes(x.lastUse, reported.Add(-time.Hour), reported)
}

// lossByRestore returns when records can have been lost, if the next record reports a restore. The records right
// before that can be from the same start of the agent, so only a connection shows how far the backup reaches.
func (x *index) lossByRestore(restored time.Time) span {
	const longestBreak = 7 * 24 * time.Hour

	reaches := cmp.Or(x.lastUse, longAgo)
	if reaches.Sub(x.lastNoRoom) < longestBreak { // the backup lacks the sums that were waiting
		reaches = reaches.Add(-sumDelay)
	}
	return spanOfTimes(reaches, restored)
}

// gaps returns the gaps of all files, the oldest first.
func (x *index) gaps() (list []span) {
	for _, f := range x.files {
		list = append(list, f.gaps...)
	}
	return list
}

// doubt is for an access whose openings and closes do not add up. If a gap explains that, it returns the time in which
// nobody knows whether the user was connected. That time outlasts the gap.
func (a *access) doubt(gaps []span, crashes []time.Time) (unknown span) {
	// Older gaps count only if there is no later one. Otherwise two gaps would put all months between them in doubt.
	const recent = 30 * 24 * time.Hour

	var lastCrash time.Time // the access cannot be older
	for _, at := range crashes {
		if at.Before(a.first) {
			lastCrash = at
		}
	}

	reach := a.reach()
	var lastGap span
	for _, gap := range gaps {
		isItsCrash := a.crashed && gap.last.Equal(a.endedBy)
		switch {
		case isItsCrash, gap.first.After(reach.last), !gap.last.After(lastCrash):
		case gap.last.After(a.first), a.open < 0 && a.first.Sub(gap.last) < recent:
			unknown = unknown.join(span{gap.first, reach.last})
		case a.open < 0:
			lastGap = span{gap.first, reach.last}
		}
	}
	return cmp.Or(unknown, lastGap)
}

// lossNotices says which records the trail of this node has lost in the period of a search.
func (snap *snapshot) lossNotices(q *filter) (list []api.SearchNotice) {
	if snap.index.hasExpired() && q.Since.Before(snap.begins()) {
		list = append(list, api.SearchNotice{Kind: api.NoticeBeforeTrail, Node: snap.node,
			Text: fmt.Sprintf("%s no longer has its records from before %s", snap.node, formatTime(snap.begins())),
			Hint: "audit.keep sets how long records are kept; check your syslog server or backups"})
	} else if q.Node != "" && !q.Until.IsZero() && !q.Until.After(snap.begins()) {
		list = append(list, api.SearchNotice{Kind: api.NoticeBeforeTrail, Node: snap.node,
			Text: fmt.Sprintf("the audit log on %s starts after this period, at %s", snap.node, formatTime(snap.begins()))})
	}

	if lost, count := joinOverlapping(snap.gaps, q); count > 0 {
		what := "a gap"
		if count > 1 {
			what = fmt.Sprint(count, " gaps")
		}
		list = append(list, api.SearchNotice{Kind: api.NoticeGap, Node: snap.node,
			Text: fmt.Sprintf("the audit log on %s has %s between %s and %s, so records may be missing",
				snap.node, what, formatTime(lost.first), formatTime(lost.last)),
			Hint: `look for records with the "gap" action; if there are none, ` +
				"run `curfew status` and `curfew audit verify`" + phrase.On + "that node"})
	}

	var restores []span
	for _, f := range snap.index.files {
		restores = append(restores, f.restores...)
	}
	if lost, count := joinOverlapping(restores, q); count > 0 {
		which := "earlier records"
		if lost.first.After(longAgo) {
			which = "records from " + formatTime(lost.first) + " until then"
		}
		list = append(list, api.SearchNotice{Kind: api.NoticeRestored, Node: snap.node,
			Text: fmt.Sprintf("%s was restored at %s, so its %s may be missing", snap.node, formatTime(lost.last), which),
			Hint: "if audit.dir was lost or replaced, check your syslog server"})
	}
	return list
}

// joinOverlapping joins and counts the spans that overlap the period of a search.
func joinOverlapping(spans []span, q *filter) (joined span, count int) {
	for _, s := range spans {
		if s.overlaps(q) {
			joined = joined.join(s)
			count++
		}
	}
	return joined, count
}
