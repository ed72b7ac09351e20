// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	anyToken   = "any-token-0123456789-0123456789-01"
	boundToken = "bound-token-0123456789-0123456789"
)

func withHooks(c *Config) {
	c.Webhooks = []Webhook{{Name: "any", Tokens: []string{anyToken}}, {Name: "bound", Tokens: []string{"old" + boundToken, boundToken}, Issuer: provider}}
}

func postKill(h http.Handler, token, body string, headers ...string) *httptest.ResponseRecorder {
	return ask(h, "POST", "/v1/kill", body, append([]string{"Authorization", "Bearer " + token, "Content-Type", "application/json"}, headers...)...)
}

func TestWebhook(t *testing.T) {
	g := newRig(t)
	s := g.signals(withHooks)
	id := session.NewID()
	for _, tc := range []struct {
		name, token, body string
		want              string // what is done, or "!" and what is wrong
	}{
		{"subject", anyToken, `{"subject":"alice"}`, "end name alice"},
		{"subject at an issuer", anyToken, `{"issuer":"https://x.example","subject":"alice","reason":"left"}`,
			"end name alice at https://x.example"},
		{"address", anyToken, `{"email":"a@x.example"}`, "end email a@x.example"},
		{"session", anyToken, `{"session":"` + id.String() + `"}`, "end id " + id.String()},
		{"provider's session", anyToken, `{"issuer":"https://x.example","sid":"s1"}`, "end sid s1 at https://x.example"},
		{"bound, with the issuer", boundToken, `{"issuer":"` + provider + `","subject":"alice"}`,
			"end name alice at " + provider},
		{"bound, without", boundToken, `{"subject":"alice"}`, "end name alice at " + provider},
		{"bound, with the old token", "old" + boundToken, `{"sid":"s1"}`, "end sid s1 at " + provider},
		{"bound, another issuer", boundToken, `{"issuer":"https://x.example","subject":"alice"}`, "!isn't allowed to terminate sessions from that issuer"},
		{"spaces around a subject", anyToken, `{"subject":" alice\r\n"}`, "end name alice"},
		{"spaces around an address", anyToken, `{"email":"a@x.example\u00a0"}`, "end email a@x.example"},
		{"a blank subject", anyToken, `{"subject":" ","email":"a@x.example"}`, "end email a@x.example"},
		{"nothing but a blank subject", anyToken, `{"subject":" "}`, "!neither a subject nor"},
		{"a line break behind an issuer", anyToken, "{\"issuer\":\"https://x.example\n\",\"sid\":\"s1\n\"}",
			"end sid s1 at https://x.example"},
		{"a byte order mark", anyToken, "\uFEFF" + `{"subject":"alice"}`, "end name alice"},
		{"nobody", anyToken, `{}`, "!neither a subject nor"},
		{"everybody of an issuer", anyToken, `{"issuer":"https://x.example"}`, "!neither a subject nor"},
		{"everybody of the bound issuer", boundToken, `{}`, "!neither a subject nor"},
		{"a session of no provider", anyToken, `{"sid":"s1"}`, "!but no provider"},
		{"empty subject", anyToken, `{"subject":"","email":"a@x.example"}`, "end email a@x.example"},
		{"empty session", anyToken, `{"subject":"alice","session":""}`, "end name alice"},
		{"unused fields", anyToken, `{"issuer":null,"subject":"alice","email":null,"sid":null,"session":null}`, "end name alice"},
		{"only unused fields", boundToken, `{"issuer":null,"subject":null,"email":"\u200b","sid":""}`, "!neither a subject nor"},
		{"half of a surrogate pair", anyToken, `{"subject":"alice\ud800"}`, "!surrogate"},
		{"a raw line break in a name", anyToken, "{\"subject\":\"ann\nlee\"}", "!not printable"},
		{"a bracket after the object", anyToken, `{"subject":"alice"}] anything`, "!unexpected data"},
		{"two reasons", anyToken, `{"subject":"alice","reason":"a","reason":"b"}`, "end name alice"},
		{"null", anyToken, `{"subject":"alice","email":null}`, "end name alice"},
		{"number", anyToken, `{"subject":1}`, "!not a string"},
		{"unknown member", anyToken, `{"subject":"alice","group":"dba"}`, `!unknown field "group"`},
		{"in capitals", anyToken, `{"Subject":"alice"}`, "end name alice"},
		{"twice", anyToken, `{"subject":"alice","subject":"bob"}`, "!more than once"},
		{"in two cases", anyToken, `{"subject":"alice","SUBJECT":"bob"}`, "!more than once"},
		{"control characters", anyToken, `{"subject":"a\u0000"}`, "!not printable"},
		{"long", anyToken, `{"subject":"` + strings.Repeat("a", 2000) + `"}`, "!too long"},
		{"part of a session", anyToken, `{"session":"` + id.Short() + `"}`, "!session id"},
		{"no session", anyToken, `{"session":"` + session.ID{}.String() + `"}`, "!neither a subject nor"},
		{"array", anyToken, `[{"subject":"alice"}]`, "!not a JSON object"},
		{"two objects", anyToken, `{"subject":"alice"}{}`, "!unexpected data"},
		{"empty", anyToken, ``, "!not a JSON object"},
		{"huge", anyToken, `{"subject":"` + strings.Repeat("a", 1<<20) + `"}`, "!too large"},
		{"not UTF-8", anyToken, "{\"subject\":\"\xff\"}", "!UTF-8"},
	} {
		w := postKill(s, tc.token, tc.body)
		did, counted := strings.Join(g.sessions.taken(), ", "), g.counts.all()
		if wrong, is := strings.CutPrefix(tc.want, "!"); is {
			if w.Code != http.StatusBadRequest || did != "" || counted != "webhook-refused:1" || !strings.Contains(strings.ReplaceAll(w.Body.String(), `\"`, `"`), wrong) {
				t.Errorf("%s: %d %s, did %q, counted %s; want %s", tc.name, w.Code, w.Body, did, counted, wrong)
			}
		} else if w.Code != http.StatusOK || did != tc.want || counted != "webhook-ended:1" || strings.TrimSpace(w.Body.String()) != `{"ended":1}` {
			t.Errorf("%s: %d %s, did %q, counted %s; want %s", tc.name, w.Code, w.Body, did, counted, tc.want)
		}
	}
	if logs := g.logs.String(); strings.Contains(logs, "-token-") || !strings.Contains(logs, "reason=left") {
		t.Errorf("the log:\n%s", logs)
	}
}

func TestWebhookTellsWhoAndWhy(t *testing.T) {
	g := newRig(t)
	postKill(g.signals(withHooks), anyToken, `{"subject":"alice","reason":"Your contract has ended."}`)
	if want := (session.End{Reason: session.ReasonKilled, By: "webhook/any", Message: "Your contract has ended.", At: g.clock.now()}); g.sessions.last != want {
		t.Errorf("%+v", g.sessions.last)
	}
}

func TestWebhookTakesAnyReason(t *testing.T) {
	for reason, want := range map[string]string{
		`""`:                    "",
		`null`:                  "",
		`4711`:                  "4711",
		`{"rule":"theft"}`:      `{"rule":"theft"}`,
		`"one\r\ntwo\u001b[2J"`: "one two [2J",
		"\"raw\nline\"":         "raw line",
		"\"caf\xe9\"":           "caf\uFFFD",

		`"` + strings.Repeat("a", 100_000) + `"`: strings.Repeat("a", 1021) + "...",
	} {
		g := newRig(t)
		w := postKill(g.signals(withHooks), anyToken, `{"subject":"alice","reason":`+reason+`}`)
		if w.Code != http.StatusOK || g.sessions.last.Message != want {
			t.Errorf("%.40s: %d %s, with the reason %.40q", reason, w.Code, w.Body, g.sessions.last.Message)
		}
	}
}

// leavesWork ends a session that has used a tcp service.
type leavesWork struct{}

func (leavesWork) Do(context.Context, kill.Request) kill.Result {
	return kill.Result{EndedHere: 1, TCPServices: []string{"mongo"}}
}

func TestWebhookNamesWorkThatMayContinue(t *testing.T) {
	s := newRig(t).signals(withHooks, func(c *Config) { c.Orders = leavesWork{} })

	body := postKill(s, anyToken, `{"subject":"alice"}`).Body.String()
	if !strings.Contains(body, `"tcp_services":["mongo"]`) || !strings.Contains(body, "operations started in mongo") {
		t.Errorf("answer: %s", body)
	}
}

func TestWebhookRefusals(t *testing.T) {
	g := newRig(t)
	s := g.signals(withHooks)
	for name, w := range map[string]*httptest.ResponseRecorder{
		"no token":        ask(s, "POST", "/v1/kill", `{"subject":"alice"}`, "Content-Type", "application/json"),
		"wrong token":     postKill(s, "x", `{"subject":"alice"}`),
		"a pusher's":      postKill(s, pushToken, `{"subject":"alice"}`),
		"two tokens":      postKill(s, anyToken, `{"subject":"alice"}`, "Authorization", "Bearer "+anyToken),
		"another scheme":  ask(s, "POST", "/v1/kill", `{"subject":"alice"}`, "Authorization", "Basic "+anyToken, "Content-Type", "application/json"),
		"no webhook here": postKill(g.signals(), anyToken, `{"subject":"alice"}`),
	} {
		challenge := `Bearer realm="curfew", error="invalid_token"`
		if name == "no token" || name == "another scheme" {
			challenge = `Bearer realm="curfew"`
		}
		if w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != challenge {
			t.Errorf("%s: %d %v %s", name, w.Code, w.Header(), w.Body)
		}
	}
	if n := g.counts.Of(WebhookUnauthenticated); n != 6 || len(g.sessions.taken()) > 0 {
		t.Errorf("counted %d", n)
	}
	for method, want := range map[string]int{"GET": 405, "PUT": 405, "DELETE": 405} {
		if w := ask(s, method, "/v1/kill", ""); w.Code != want {
			t.Errorf("%s: %d", method, w.Code)
		}
	}
	if w := ask(s, "POST", "/v1/kill", `subject=alice`, "Authorization", "Bearer "+anyToken, "Content-Type", "application/x-www-form-urlencoded"); w.Code != http.StatusBadRequest {
		t.Errorf("form: %d", w.Code)
	}
	g.sessions.set(errors.New("disk full"))
	if w := postKill(s, anyToken, `{"subject":"alice"}`); w.Code != http.StatusServiceUnavailable || strings.Contains(w.Body.String(), "disk") || g.counts.Of(WebhookFailed) != 1 {
		t.Errorf("sessions that cannot be ended: %d %s", w.Code, w.Body)
	}
	codes := map[int]int{}
	for range 100 {
		codes[postKill(s, "x", "").Code]++
	}
	if codes[http.StatusTooManyRequests] < 30 || g.counts.Of(WebhookLimited) != codes[http.StatusTooManyRequests] {
		t.Errorf("answers to a hundred wrong tokens: %v", codes)
	}
}

// Package config does not find these mistakes.
func TestInvalidConfig(t *testing.T) {
	token := strings.Repeat("x", 40)
	for want, change := range map[string]func(*Config){
		"ca": func(c *Config) { c.Transmitters[0].CA = []byte("x") },
		"webhook y: tokens: webhook x has the same": func(c *Config) {
			c.Webhooks = []Webhook{{Name: "x", Tokens: []string{token}}, {Name: "y", Tokens: []string{"y" + token, token}}}
		},
	} {
		c := newRig(t).config()
		change(&c)
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), token) {
			t.Errorf("%v; want it to name %s", err, want)
		}
	}
}
