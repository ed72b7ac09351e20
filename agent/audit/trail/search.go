// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Search returns the newest records that a query selects, oldest first. More says that older ones match, too. It reads the newest file first,
// and stops when it has enough. It skips lines that are no records; see Verify.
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
	canMatch := prefilter(q)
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

// prefilter returns a function that reports whether a line can have all texts of a query. That is much faster than
// decoding the line.
func prefilter(q *api.AuditQuery) func(line []byte) bool {
	texts := [][]byte{escaped(q.Action), escaped(q.Service), escaped(q.Session)}
	var names [][]byte // in lower case
	for _, name := range []string{q.Subject, q.Person, q.By} {
		if lower, ascii := appendLower(nil, escaped(name)); ascii && name != "" {
			names = append(names, lower)
		}
	}
	var lower []byte
	return func(line []byte) bool {
		if all := containsAll(line, texts); !all || len(names) == 0 {
			return all
		}
		var ascii bool
		lower, ascii = appendLower(lower[:0], line)
		return !ascii || containsAll(lower, names) // the case of other letters is left to the query
	}
}

func containsAll(line []byte, texts [][]byte) bool {
	return !slices.ContainsFunc(texts, func(text []byte) bool { return !bytes.Contains(line, text) })
}

// appendLower appends a text with its ASCII letters in lower case, and reports whether the text is all ASCII.
func appendLower(to, text []byte) (_ []byte, ascii bool) {
	to = append(to, text...)
	var bits byte
	for i, c := range to {
		if bits |= c; c-'A' < 26 {
			to[i] = c + 'a' - 'A'
		}
	}
	return to, bits < utf8.RuneSelf
}

// escaped returns a text as it appears within a JSON string.
func escaped(text string) []byte {
	quoted, _ := json.Marshal(text) // all strings have a JSON form
	return quoted[1 : len(quoted)-1]
}
