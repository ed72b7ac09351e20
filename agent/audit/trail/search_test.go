// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

func TestSearchSeveralFiles(t *testing.T) {
	const name = `R&D\Ärger` // JSON escapes a part of it
	dir := t.TempDir()
	w := open(t, config(dir))
	defer w.Close()
	for i := range 12 {
		record, err := json.Marshal(api.AuditRecord{Time: time.Now(), Subject: []string{name, "bob"}[i%2],
			Email: []string{"JÖRG", "Bob@Mail.test"}[i%2], Message: fmt.Sprint(i)})
		if err == nil {
			err = w.Append(false, record)
		}
		if err == nil && i%4 == 3 {
			err = w.begin()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		query api.AuditQuery
		want  string
		more  bool
	}{
		{api.AuditQuery{Limit: 1}, "11", true},
		{api.AuditQuery{Limit: 4}, "8 9 10 11", true},
		{api.AuditQuery{Subject: name, Limit: 6}, "0 2 4 6 8 10", false},
		{api.AuditQuery{Person: strings.ToLower(name), Limit: 3}, "6 8 10", true},
		{api.AuditQuery{Subject: "bOB@mail.test", Limit: 2}, "9 11", true},
		{api.AuditQuery{Subject: "Jörg", Limit: 1}, "10", true},
		{api.AuditQuery{Subject: "bo", Limit: 3}, "", false},
	} {
		records, more, err := Search(t.Context(), dir, tc.query)
		var found []string
		for _, r := range records {
			found = append(found, r.Message)
		}
		if strings.Join(found, " ") != tc.want || more != tc.more || err != nil {
			t.Errorf("%+v: found %v, more %t, %v", tc.query, found, more, err)
		}
	}
}

// BenchmarkSearch looks for a user without records. So it reads the whole trail.
func BenchmarkSearch(b *testing.B) {
	dir := b.TempDir()
	w := open(b, config(dir))
	defer w.Close()
	record, err := json.Marshal(api.AuditRecord{Time: time.Now(), Node: "gw-1", Action: api.AuditConnection, Subject: "bob", Session: session.NewID(), Service: "db"})
	for err == nil && w.older < 4*segmentSize {
		err = w.Append(false, slices.Repeat([][]byte{record}, 10_000)...)
	}
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(w.older + w.size)
	for b.Loop() {
		if _, _, err := Search(b.Context(), dir, api.AuditQuery{Subject: "alice", Limit: 1000}); err != nil {
			b.Fatal(err)
		}
	}
}
