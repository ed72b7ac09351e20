// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// A logout request ends the user's session once. The browser takes a signed answer back to the provider.
func TestSAMLLogout(t *testing.T) {
	idp := fakesaml.New(t)
	h, r := newHandler(t, fakeprovider.Connect(t))
	h.cfg.SAML = idp.Connect(t)
	send := func(path, query string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", pathSAML+path+"?"+query, nil))
		return w
	}
	query := idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_1", "alice", "_7"), "their state")
	r.fail = errors.New("no disk")
	if w := send("fake", query); !strings.HasPrefix(w.Header().Get("Location"), fakesaml.SLO+"/answers?SAMLResponse=") {
		t.Errorf("the sessions did not end: %d, %v", w.Code, w.Header())
	}
	r.fail = nil
	w := send("fake", query)
	if to := w.Header().Get("Location"); w.Code != 303 || !strings.HasPrefix(to, fakesaml.SLO+"/answers?SAMLResponse=") || !strings.Contains(to, "RelayState=their+state") {
		t.Errorf("%d, %v", w.Code, w.Header())
	}
	if orders := r.take(); len(orders) != 1 || orders[0].Issuer != fakesaml.Issuer || orders[0].SID == "" || orders[0] == (session.Match{}) {
		t.Errorf("orders = %+v", orders)
	}
	if signOns := r.signOns; len(signOns) != 2 || signOns[1].SID == "" {
		t.Errorf("sign-ons = %+v", signOns)
	}
	for name, w := range map[string]*httptest.ResponseRecorder{"the same again": send("fake", query), "not signed": send("fake", "SAMLRequest=x"), "another provider": send("other", query), "nothing": send("fake", "")} {
		if w.Code < 400 || len(r.take()) > 0 {
			t.Errorf("%s: %d", name, w.Code)
		}
	}
	for range 1000 {
		w = send("fake", "SAMLRequest=x")
	}
	if w.Code != 429 {
		t.Errorf("after a thousand wrong requests: %d", w.Code)
	}
	if w := send("fake", idp.Redirect(t, "SAMLRequest", fakesaml.LogoutRequest("_2", "bob", "_8"), "")); len(r.take()) != 1 {
		t.Errorf("a valid request from the same address ends nothing: %d", w.Code)
	}
}
