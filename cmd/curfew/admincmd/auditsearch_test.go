// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func TestPagesArePrintedAsOneAnswer(t *testing.T) {
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)

	for _, tc := range []struct{ records, limit int }{{0, 0}, {1, 0}, {10, 0}, {10, 7}, {9, 9}, {10, 99}} {
		all := []api.AuditRecord{}
		for i := range tc.records {
			all = append(all, api.AuditRecord{Message: "<\u202e]" + strconv.Itoa(i)})
		}
		fetch := func(q api.AuditSearch) ([]api.AuditRecord, api.SearchStatus, error) {
			end, err := strconv.Atoi(q.Cursor)
			if err != nil {
				end = len(all)
			}

			start := max(end-min(pageSize(q).Limit, 3), 0)
			if start == 0 {
				return all[:end], api.SearchStatus{}, nil
			}
			return all[start:end], api.SearchStatus{More: true, Next: strconv.Itoa(start)}, nil
		}

		var got, want bytes.Buffer
		q := api.AuditSearch{Limit: tc.limit}
		a := &app{App: &cli.App{Out: &got, Err: io.Discard, Output: "json"}}
		view := searchView[api.AuditRecord]{name: "records", users: auditedUsers}
		if err := runSearch(t.Context(), a, q, fetch, view); err != nil {
			t.Fatal(err)
		}

		released := api.AuditResult{Records: all}
		if tc.limit > 0 && tc.limit < tc.records {
			released = api.AuditResult{Records: all[tc.records-tc.limit:], More: true}
		}
		if err := (&app{App: &cli.App{Out: &want}}).PrintJSON(released); err != nil || got.String() != want.String() {
			t.Errorf("%+v: %v\n%s\nwant:\n%s", tc, err, &got, &want)
		}
	}

	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("temporary files: %v, %v", left, err)
	}
}

func TestTextStaysTextInASpreadsheet(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "alice": "alice", "Zoë": "Zoë", "mark": "mark", "a-b@example.com": "a-b@example.com",
		"=1+1": "'=1+1", "+1": "'+1", "-1": "'-1", "@SUM(A1)": "'@SUM(A1)", " =1": "' =1", "＝1": "'＝1", "'a": "''a",
		"007": "'007", "108234567890123456789": "'108234567890123456789", "1e5": "'1e5", "TRUE": "'TRUE",
		"mar1": "'mar1", "\t=1": "'\uFFFD=1", "a\r\n=1": "a\uFFFD\uFFFD=1", `a;"=1`: `a;'"=1`,
	} {
		if got := spreadsheetText(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}

	const quoted = `a",=1,"b`
	var pages pageStack[api.AuditedAccess]
	var out bytes.Buffer
	_ = pages.push([]api.AuditedAccess{{UserName: quoted}}) // the first page stays in memory
	err := printPagesAsCSV(&out, searchView[api.AuditedAccess]{row: accessCSVRow, header: []string{"person"}}, &pages)
	if err != nil || !bytes.Contains(out.Bytes(), []byte("\r\n"+`"a"",=1,""b",`)) {
		t.Errorf("%q, %v", &out, err)
	}
}

// searchAt runs a search at an agent that has one page, and knows bob.
func searchAt(t *testing.T, page api.AuditPage, q api.AuditSearch) (output string, err error) {
	agent := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = page
		if strings.HasSuffix(r.URL.Path, "/v1/names") {
			answer = []string{"bob"}
		}
		_ = json.NewEncoder(w).Encode(answer) // the client reports a broken answer
	}))
	defer agent.Close()

	var out bytes.Buffer
	client := control.NewRemoteClient(agent.Listener.Addr().String(), agent.Client().Transport)
	a := &app{App: &cli.App{Out: &out, Err: &out, Output: "json"}, remote: client}
	err = a.searchRecords(t.Context(), q)
	return out.String(), err
}

func TestMisspeltNameGetsAHint(t *testing.T) {
	kill := api.AuditRecord{Kill: &api.AuditedKill{Selected: api.KillRequest{Subject: "bobb"}}}
	for _, records := range [][]api.AuditRecord{nil, {kill}} {
		q := api.AuditSearch{Subject: "bobb"}
		if out, err := searchAt(t, api.AuditPage{Records: records}, q); !strings.Contains(out, "did you mean: bob") {
			t.Errorf("%v\n%s", err, out)
		}
	}
}

func TestRowsNameTheirGrants(t *testing.T) {
	const both = "prod (a), logs (b)"
	grants := &[]string{"prod (a)", "logs (b)"}
	granted := &api.AuditedAccess{Service: "db", Grants: grants}
	csvRow := accessCSVRow(granted, nil)

	for want, got := range map[string]string{
		"db":                        accessRow(&api.AuditedAccess{Service: "db"}, nil)[1],
		"db via grant " + both:      accessRow(granted, nil)[1],
		both:                        csvRow[len(csvRow)-1],
		"as app: via grant " + both: auditedWhat(&api.AuditRecord{Account: "app", Grants: grants}),
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
