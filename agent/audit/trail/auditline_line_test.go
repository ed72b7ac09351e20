// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func lineOf(name string, shape uint8) []byte {
	r := api.AuditRecord{Time: time.Unix(1772445600, 5).UTC(), Node: "gw1", Action: api.AuditClose, By: name,
		Subject: name, Session: session.ID{shape}, Service: "db", Source: netip.MustParseAddrPort("[::1]:80"),
		Reason: "drain", Message: name, Decision: "d", Issuer: "i", UserName: "u", UPN: "p", Email: "e", Account: "a"}
	if shape&1 != 0 {
		r.Repeats = api.AuditedRepeats{Since: r.Time, Count: 2, Closed: 1}
	}
	if shape&2 != 0 {
		r.Groups = &[]string{name, "dba"}
	}
	if shape&4 != 0 {
		r.Sessions = &[]api.AuditedSession{{Subject: name}}
	}

	text, _ := json.Marshal(r) // all types have a JSON form
	return fmt.Appendf(nil, `{"n":7,"prev":"%064d","record":%s}`, 0, text)
}

func FuzzSkimAgreesWithDecode(f *testing.F) {
	for shape := range uint8(8) {
		for _, name := range []string{"", "alice", "Zoë", `","action":"kill`, "a]b}c", "<\n"} {
			f.Add(name, shape)
		}
	}

	f.Fuzz(func(t *testing.T, name string, shape uint8) {
		text := lineOf(name, shape)
		want, _ := DecodeLine(text)
		if got, ok := Skim(text); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n%+v\nwant:\n%+v", text, got, want)
		}
		if n, at, ok := TimeOfLine(text); !ok || n != want.N || !at.Equal(want.Record.Time) {
			t.Errorf("%s: line %d at %v", text, n, at)
		}

		for end := range text {
			if _, ok := Skim(text[:end]); ok {
				t.Errorf("%s counts as a record", text[:end])
			}
		}
	})
}
