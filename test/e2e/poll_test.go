// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// The agent polls a transmitter for events. It ends the user's connection, keeps those of others, and then acknowledges the event.
func TestSignalsArePolled(t *testing.T) {
	t.Parallel()
	dir, key := t.TempDir(), jwt.NewKey(t, "k")
	events, acked := make(chan string, 1), make(chan string, 8)
	mux := http.NewServeMux()
	mux.HandleFunc("/keys", jwt.Serve(key))
	mux.HandleFunc("POST /poll", func(w http.ResponseWriter, r *http.Request) {
		var asked struct{ Ack []string }
		if r.Header.Get("Authorization") != "Bearer access" || json.NewDecoder(r.Body).Decode(&asked) != nil {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		for _, jti := range asked.Ack {
			acked <- jti
		}
		sets := map[string]string{}
		if len(asked.Ack) == 0 {
			select {
			case sets["ann"] = <-events:
			case <-r.Context().Done():
			}
		}
		reply(w, http.StatusOK, map[string]any{"sets": sets})
	})
	tr := httptest.NewServer(mux)
	t.Cleanup(tr.Close)
	if err := os.WriteFile(filepath.Join(dir, "access"), []byte("access"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := newRig(t, fmt.Sprintf(`machines: [{name: ci, issuer: 'https://idp.example', audience: gateway, subjects: ['*'], jwks_uri: '%[2]s/keys'}]
signals: [{name: idp, issuer: 'https://idp.example', audience: curfew, jwks_uri: '%[2]s/keys', poll: '%[2]s/poll', access_token_file: %[1]s/access}]
`, dir, tr.URL))
	cut, stays := mustConnect(t, r.addr, signedIn(t, r, key, "ann")), mustConnect(t, r.addr, signedIn(t, r, key, "ben"))
	events <- key.SignEvent(t, jwt.Event{Issuer: "https://idp.example", Subject: "ann", Type: "session-revoked"})
	mustEnd(t, cut)
	select {
	case jti := <-acked:
		if jti != "ann" {
			t.Errorf("acknowledged %q", jti)
		}
	case <-time.After(harness.Timeout):
		t.Error("the event is not acknowledged")
	}
	if err := roundTrip(stays); err != nil {
		t.Errorf("another user's connection: %v", err)
	}
}
