// SPDX-License-Identifier: Apache-2.0

//go:build linux

package forward

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestProblemHidesATokenInTheURL(t *testing.T) {
	f := run(t, Config{Webhook: Webhook{URL: "https://127.0.0.1:1/collect/s3cret"}})
	f.Add(api.AuditRecord{})
	kit.Eventually(t, "a problem", func() bool { return f.Health() != nil })

	if text := f.Health().Error(); strings.Contains(text, "s3cret") || !strings.Contains(text, "https://127.0.0.1:1 ") {
		t.Error(text)
	}
}

func TestStatus413StopsNothing(t *testing.T) {
	got := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var batch []api.AuditRecord
		if json.NewDecoder(http.MaxBytesReader(w, r.Body, 1000)).Decode(&batch) != nil {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		}
		for _, record := range batch {
			got <- record.Action
		}
	}))
	defer server.Close()
	hook, err := newWebhook(Webhook{URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer hook.close()
	text := strings.Repeat("x", 600)
	err = hook.send(t.Context(), []api.AuditRecord{{Action: "a", Message: text}, {Action: "b", Message: text},
		{Action: "c", Message: text + text}, {Action: "d"}})
	if err != nil || len(got) != 4 {
		t.Fatalf("%d records: %v", len(got), err)
	}
	if order := fmt.Sprintln(<-got, <-got, <-got, <-got); order != "a b gap d\n" {
		t.Error(order)
	}
}

// A new token is for the configured address. If that has changed too, the old address must not learn the token.
func TestNewTokenGoesOnlyToItsAddress(t *testing.T) {
	tokens := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("Authorization")
	}))
	defer server.Close()
	f := run(t, Config{Webhook: Webhook{URL: server.URL, Token: "first"}})

	for _, step := range []struct{ url, token, want string }{
		{server.URL, "second", "Bearer second"},
		{server.URL + "/elsewhere", "third", "Bearer second"},
	} {
		use, err := f.Prepare(Config{Webhook: Webhook{URL: step.url, Token: step.token}})
		if err != nil {
			t.Fatal(err)
		}
		use()

		f.Add(api.AuditRecord{})
		if got := <-tokens; got != step.want {
			t.Errorf("after the token %s for %s: %s", step.token, step.url, got)
		}
	}
}
