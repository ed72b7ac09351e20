// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// killOf posts a body, and returns the kill that reached the agent, or false if the request got status 400.
func killOf(t *testing.T, path, body string) (_ api.KillRequest, accepted bool) {
	t.Helper()
	f := &fake{}
	w := httptest.NewRecorder()
	s := newTest(Config{View: f, Actor: f, Events: NewEvents(1), Log: discard()})
	s.AsRoot().ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)))

	switch {
	case w.Code == http.StatusOK && len(f.killed) == 1:
		return f.killed[0], true
	case w.Code != http.StatusBadRequest || len(f.killed) > 0:
		t.Fatalf("%.80s: status %d after %d kills: %s", body, w.Code, len(f.killed), w.Body)
	}
	return api.KillRequest{}, false
}

func TestABlankSelectorNeverWidensARequest(t *testing.T) {
	for _, blank := range []string{`null`, `""`, `" \n"`, `"\u200b"`} {
		for _, c := range []struct{ path, body string }{
			{"/v1/kill", `{"subject": BLANK, "service": "db"}`},
			{"/v1/kill", `{"Subject": BLANK, "service": "db"}`},
			{"/v1/kill", `{"session": BLANK, "node": "db1"}`},
			{"/v1/kill", `{"connection": BLANK, "node": "db1"}`},
			{"/v1/kill", `{"group": BLANK, "service": "db"}`},
			{"/v1/kill", `{"service": BLANK, "group": "dba"}`},
			{"/v1/kill", `{"node": BLANK, "service": "db", "all": false}`},
			{"/v1/kill", `{"where": BLANK, "group": "dba"}`},
			{"/v1/kill", `{"issuer": BLANK, "where": "true"}`},
			{"/v1/kill", `{"connection": 0, "node": "db1"}`},
			{"/v1/locks", `{"subject": BLANK, "group": "dba", "reason": "x"}`},
			{"/v1/unlock", `{"subject": BLANK, "group": "dba"}`},
			{"/v1/unlock", `{"id": BLANK, "group": "dba"}`},
			{"/v1/grants/revoke", `{"who": BLANK, "name": "prod"}`},
			{"/v1/statements/clear", `{"connections": [BLANK], "reason": "x"}`},
			{"/v1/sessions", `{"subject": "a", "groups": [BLANK], "ttl_seconds": 1, "key": "` + strings.Repeat("ab", 32) + `"}`},
		} {
			body := strings.ReplaceAll(c.body, "BLANK", blank)
			if got, accepted := killOf(t, c.path, body); accepted {
				t.Errorf("%s %s became %+v", c.path, body, got)
			}
		}
	}
}

func TestGeneratedClientsMaySendNullForUnusedFields(t *testing.T) {
	const unused = `"group": null, "service": "", "where": null, "issuer": null, "node": " ", "reason": null, ` +
		`"dry_run": null, "lock": null, "timeout_seconds": null`

	for body, want := range map[string]api.KillRequest{
		`"subject": "alice", "session": null, "connection": 0, "all": null`: {Subject: "alice"},
		`"session": "aaaa0", "subject": null, "connection": null`:           {Session: idA.String()},
		`"connection": 7, "subject": null, "session": ""`:                   {Connection: 7},
		`"all": true, "subject": null`:                                      {All: true},
	} {
		if got, _ := killOf(t, "/v1/kill", "{"+body+", "+unused+"}"); got != want {
			t.Errorf("%s: got %+v, want %+v", body, got, want)
		}
	}

	got, _ := killOf(t, "/v1/locks", `{"subject": "alice", "group": null, "for_seconds": null, "reason": "x"}`)
	if want := (api.KillRequest{Subject: "alice", Reason: "x", Lock: true}); got != want {
		t.Errorf("a lock: got %+v, want %+v", got, want)
	}
}

func TestASelectorArrivesUnchangedOrNotAtAll(t *testing.T) {
	damaged := []string{"\"caf\xe9\"", `"a\ud800"`, `"CORP\jo"`, `"a\u0000b"`, "\"a\nb\"", `17`,
		`"` + strings.Repeat("a", maxName+1) + `"`}
	for _, field := range []string{"session", "subject", "group", "service", "node"} {
		for _, value := range damaged {
			if got, accepted := killOf(t, "/v1/kill", `{"`+field+`": `+value+`}`); accepted {
				t.Errorf("%s %.20q became %.80v", field, value, got)
			}
		}
	}

	for _, body := range []string{
		`{"subject": "alice", "subject": "", "service": "db"}`,
		`{"subject": "alice", "SUBJECT": "bob"}`,
		`{"subject": "alice", "ſubject": "bob"}`,
		`{"subject": "alice", "dry_run": true, "dry_run": false}`,
		`{"subject": "alice"}] anything`,
		`{"issuer": "idp", "subject": "alice\n"}`,
		"{\"where\": \"identity.subject != 'caf\xe9'\"}",
	} {
		if got, accepted := killOf(t, "/v1/kill", body); accepted {
			t.Errorf("%s became %+v", body, got)
		}
	}

	got, _ := killOf(t, "/v1/kill", "\uFEFF{\"SUBJECT\": \" caf\u00e9 \\ud83d\\ude00\r\n\"}")
	if got.Subject != "café 😀" {
		t.Errorf("got the subject %q", got.Subject)
	}
}

func TestEveryRouteRefusesADamagedName(t *testing.T) {
	for pattern := range Roles() {
		method, path, _ := strings.Cut(pattern, " ")
		if path == "/v1/reload/trial" { // its body is a configuration
			continue
		}

		target, body := path+"?subject=caf%e9", ""
		if method == http.MethodPost {
			target, body = path, "{\"name\": \"caf\xe9\"}"
		}

		w := httptest.NewRecorder()
		s := newTest(Config{Cluster: struct{ Cluster }{}, Connectors: struct{ Connectors }{}, Log: discard()})
		s.AsRoot().ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "UTF-8") {
			t.Errorf("%s: status %d: %s", pattern, w.Code, w.Body)
		}
	}
}

func TestAQueryLosesNoSelector(t *testing.T) {
	socket, _ := serve(t, &fake{}, nil)

	for query, wantRefusal := range map[string]bool{
		"subject=100%":         true,
		"subject=a;b":          true,
		"subject=&subject=bob": true,
		"subject=" + strings.Repeat("a", maxName+1): true,
		"all=yes": true,
		"subject=&filter=+bob%09&all=True&unknown=": false,
	} {
		err := request(t, socket, http.MethodGet, "/v1/sessions?"+query, "", new(any))
		e, isRefused := errors.AsType[*api.Error](err)
		if isRefused != wantRefusal || isRefused && e.Code != api.CodeBadRequest {
			t.Errorf("%.40s: got the error %v, want a refusal = %t", query, err, wantRefusal)
		}
	}
}

func TestAKillTakesAnyReason(t *testing.T) {
	for reason, want := range map[string]string{
		`4711`:               "4711",
		`{"rule":"theft"}`:   `{"rule":"theft"}`,
		"\"raw\nline\"":      "raw line",
		"\"caf\xe9\"":        "caf\uFFFD",
		`"cut \ud83d"`:       "cut \uFFFD",
		`"a", "Reason": "b"`: "b",
		`"by CORP\jo"`:       "by CORP\uFFFDjo",
	} {
		for _, path := range []string{"/v1/kill", "/v1/locks"} {
			if got, _ := killOf(t, path, `{"subject": "alice", "reason": `+reason+`}`); got.Reason != want {
				t.Errorf("%s with %q: got the reason %q, want %q", path, reason, got.Reason, want)
			}
		}
	}
}
