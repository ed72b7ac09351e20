// SPDX-License-Identifier: Apache-2.0

package search

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
)

var recordFinder = finder[api.AuditRecord]{kind: kindRecords, find: findRecords}

func findRecords(ctx context.Context, snap *snapshot, q *filter, p *page[api.AuditRecord]) {
	if q.Action == api.AuditEnd && q.Service != "" {
		q.usedBy, p.unreadable = sessionsThatUsed(ctx, snap.index, q)
	}

	for i, r := range snap.unwritten {
		at := position{r.Time, snap.node, firstUnwritten + uint64(i)}
		if spanOf(&r).overlaps(q) && p.wants(at) && q.selects(&r) {
			text, _ := json.Marshal(r) // all types have a JSON form
			p.add(result[api.AuditRecord]{at, r, len(text)})
			p.doubts.noRoom = p.doubts.noRoom || r.Repeats.NoRoom
		}
	}

	isWanted := func(s span) bool { return s.overlaps(q) && p.wantsAnyOf(s) }
	for i, f := range slices.Backward(snap.index.files) {
		if !isWanted(f.records) || (f.isUnread && !isWanted(snap.index.estimate(ctx, i))) {
			continue
		}
		if err := findRecordsIn(ctx, f, snap.node, q, p); err != nil {
			p.unreadable = err
		}
	}
}

// findRecordsIn first finds the lines that can match. It decodes them from the newest on, until the page is full.
func findRecordsIn(ctx context.Context, f *file, node string, q *filter, p *page[api.AuditRecord]) error {
	type candidate struct {
		at     position
		offset uint32
	}

	var candidates []candidate
	canMatch := q.prefilter()
	err := f.eachLine(ctx, func(offset uint32, text []byte) {
		n, t, ok := trail.TimeOfLine(text)
		at := position{t, node, n}
		if !ok || t.Before(q.Since) || !p.wants(at) {
			return
		}

		canOverlap := (span{t, t}).overlaps(q) || bytes.Contains(text, []byte(`"repeats"`))
		if canOverlap && canMatch(text) {
			candidates = append(candidates, candidate{at, offset})
		}
	})
	if err != nil {
		return err
	}

	slices.SortFunc(candidates, func(a, b candidate) int { return b.at.compare(a.at) })
	offsets := make([]uint32, len(candidates))
	for i, c := range candidates {
		offsets[i] = c.offset
	}

	return f.linesAt(ctx, offsets, func(text []byte) bool {
		l, ok := trail.Skim(text)
		at := position{l.Record.Time, node, l.N}
		if ok && spanOf(&l.Record).overlaps(q) && q.selects(&l.Record) {
			p.add(result[api.AuditRecord]{at, l.Record, len(text)})
			p.doubts.noRoom = p.doubts.noRoom || l.Record.Repeats.NoRoom
		}
		return !ok || p.wants(at)
	})
}
