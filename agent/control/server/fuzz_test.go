// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Whatever the request is, the agent gets only kills with a selector. It kills all sessions only if
// the request has all, and no other selector.
func FuzzKillRequest(f *testing.F) {
	for _, seed := range []string{
		`{"all":true}`, `{"session":"aaaa0"}`, `{"subject":"alice","service":"db"}`, `{"all":true,"subject":"x"}`, `{}`, `null`,
		`{"ALL":true,"all":false}`, `{"all":true}{"all":true}`, `{"session":"","where":""}`, `[{"all":true}]`, "\x00", `{"all":true,"x":1}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		b := &fake{}
		s := newTest(Config{View: b, Actor: b, Events: NewEvents(1), Log: discard()})
		r := httptest.NewRequest("POST", "/v1/kill", strings.NewReader(body))
		w := httptest.NewRecorder()
		s.admit(s.AsRoot()).ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), peerKey{}, peer{uid: 0})))
		for _, req := range b.killed {
			others := req
			others.All, others.Reason, others.DryRun = false, "", false
			if req.Empty() || req.All && others != (api.KillRequest{}) {
				t.Errorf("%q became %+v", body, req)
			}
		}
		var e api.Error
		if w.Code != 200 && (json.Unmarshal(w.Body.Bytes(), &e) != nil || e.Code == "" || len(b.killed) != 0) {
			t.Errorf("%q: status %d, %s, killed %d", body, w.Code, w.Body, len(b.killed))
		}
	})
}
