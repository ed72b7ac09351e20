// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The agent polls a transmitter for events. It ends the user's connection, keeps those of others, and then acknowledges the event.
func TestSignalsArePolled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	issuer := harness.NewIssuer(t)
	events, acked := make(chan string, 1), make(chan string, 8)
	mux := http.NewServeMux()
	mux.HandleFunc("/keys", jwt.Serve(issuer.Key))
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
	kit.WriteFile(t, filepath.Join(dir, "access"), "access")
	r := newRig(t, issuer.YAML()+fmt.Sprintf(`
signals: [{name: idp, issuer: '%[3]s', audience: curfew, jwks_uri: '%[2]s/keys',
  poll: '%[2]s/poll', access_token_file: %[1]s/access}]
`, dir, tr.URL, issuer.URL))
	cut, stays := mustConnect(t, r.addr, signedIn(t, r, issuer, "ann")), mustConnect(t, r.addr, signedIn(t, r, issuer, "ben"))
	events <- issuer.Key.SignEvent(t, jwt.Event{Issuer: issuer.URL, Subject: "ann", Type: "session-revoked"})
	mustAbort(t, cut)
	select {
	case jti := <-acked:
		if jti != "ann" {
			t.Errorf("acknowledged %q", jti)
		}
	case <-time.After(harness.Timeout):
		t.Error("the event is not acknowledged")
	}
	if err := probe.Echo(stays); err != nil {
		t.Errorf("another user's connection: %v", err)
	}
}
