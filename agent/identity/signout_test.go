// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/internal/cookie"
	"github.com/curfew-proxy/curfew/agent/session"
)

// pause is an empty part of a body. It runs while the server waits for the rest.
type pause func()

func (p pause) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}

func TestEndedSessionCannotSignOutEverywhereWithALateBody(t *testing.T) {
	r := newWebRig(t, 0)
	stolen := r.browser()
	stolen.signIn(wiki+"/", "alice").is(t, wiki+"/")
	first := r.live("alice")
	r.browser().signIn(wiki+"/", "alice").is(t, wiki+"/")
	kill := pause(func() { r.table.EndNow(first, session.End{Reason: session.ReasonKilled}) })
	req := httptest.NewRequest("POST", gatewayURL+pathSignOut, io.MultiReader(kill, strings.NewReader("everywhere=1")))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.AddCookie(&http.Cookie{Name: cookie.Session, Value: stolen.sessionCookie(applicationOf(req))})
	w := httptest.NewRecorder()
	r.ServeHTTP(w, req)
	if live := r.live("alice"); len(live) != 1 || w.Code != http.StatusUnauthorized {
		t.Errorf("status %d, and %d sessions are left", w.Code, len(live))
	}
}
