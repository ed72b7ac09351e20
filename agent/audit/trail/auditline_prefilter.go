// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Prefilter returns a function that reports whether a line can have all texts of a query. That is much faster than
// decoding the line. A line that has one of the subjects needs none of the query's names.
func Prefilter(q *api.AuditQuery, subjects ...string) func(line []byte) bool {
	const maxSubjects = 16 // with more, decoding is faster

	service, _ := api.SplitService(q.Service) // the records of settings and grants name no connector
	texts := [][]byte{escaped(q.Action), escaped(service), escaped(q.Session)}
	var names [][]byte // in lower case
	for _, name := range []string{q.Subject, q.Person, q.By} {
		if lower, ascii := appendLower(nil, escaped(name)); ascii && name != "" {
			names = append(names, lower)
		}
	}

	var subjectTexts [][]byte
	if len(subjects) > maxSubjects {
		names = nil
	} else {
		for _, subject := range subjects {
			subjectTexts = append(subjectTexts, escaped(subject))
		}
	}

	var lower []byte
	return func(line []byte) bool {
		if all := containsAll(line, texts); !all || len(names) == 0 {
			return all
		}
		if slices.ContainsFunc(subjectTexts, func(subject []byte) bool { return bytes.Contains(line, subject) }) {
			return true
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
		bits |= c
		if c-'A' < 26 {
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
