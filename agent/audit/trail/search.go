// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/trail/auditline"
)

// Files returns the paths of the files of a trail, in the order of their lines. Only the last one can grow.
func Files(dir string) ([]string, error) { return existingSegments(dir) }

// Search returns the newest records that a query selects, oldest first. More says that older ones match, too. It reads
// the newest file first, and stops when it has enough. It skips lines that are no records; see Verify.
//
// Deprecated: Use control.Client.AuditRecords, which searches all nodes page by page.
func Search(ctx context.Context, dir string, q api.AuditQuery) (records []api.AuditRecord, more bool, err error) {
	names, err := existingSegments(dir)
	if err != nil {
		return nil, false, err
	}
	for _, name := range slices.Backward(names) {
		if err := ctx.Err(); err != nil {
			return nil, false, fmt.Errorf("search audit trail: %w", err)
		}
		if info, err := os.Stat(name); err == nil && info.ModTime().Before(q.Since) {
			continue
		}
		older, err := searchSegment(name, &q)
		if err != nil {
			return nil, false, err
		}
		if records = append(older, records...); len(records) > q.Limit {
			return records[len(records)-q.Limit:], true, nil
		}
	}
	return records, false, nil
}

// searchSegment returns the matching records of one file. If there are more than q.Limit+1, it can leave out older ones.
func searchSegment(name string, q *api.AuditQuery) (records []api.AuditRecord, err error) {
	canMatch := auditline.Prefilter(q)
	err = linesOf(name, func(_ string, _ int, text []byte) error {
		if !canMatch(text) {
			return nil
		}
		var l struct{ Record api.AuditRecord }
		if json.Unmarshal(text, &l) != nil || !q.Matches(&l.Record) {
			return nil
		}
		if records = append(records, l.Record); len(records) > 2*q.Limit {
			records = slices.Delete(records, 0, q.Limit)
		}
		return nil
	})
	return records, err
}
