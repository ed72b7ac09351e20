// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

const scimToken = "scim-token-0123456789-0123456789"

// scim returns a Signals with a SCIM client whose userName is the email address and whose externalId is the subject.
func (g *rig) scim() *Signals {
	return g.signals(func(c *Config) {
		c.Provisioners = []Provisioner{{Name: "hr", Tokens: []string{scimToken}, Issuer: provider, UserName: IsEmail, ExternalID: IsSubject},
			{Name: "upn", Tokens: []string{"upn-" + scimToken}, Issuer: provider, UserName: IsEmail, ExternalID: Ignores}}
	})
}

func askScim(h http.Handler, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	return ask(h, method, "/scim/v2/hr/"+path, body, append([]string{"Authorization", "Bearer " + scimToken, "Content-Type", "application/scim+json"}, headers...)...)
}

// answerOf reads a body.
func answerOf(t *testing.T, w *httptest.ResponseRecorder) object {
	t.Helper()
	var o object
	if err := json.Unmarshal(w.Body.Bytes(), &o); err != nil || w.Header().Get("Content-Type") != "application/scim+json" {
		t.Fatalf("%d %v %s: %v", w.Code, w.Header(), w.Body, err)
	}
	return o
}

// both is the ID of a user with the names a@x.example and alice.
var both = jwt.Encode([]byte(`["a@x.example","alice"]`))

// Without Config.SCIM there are no locks, but a deactivation ends sessions, and a reload keeps the users.
func TestScimInMemory(t *testing.T) {
	g := newRig(t)
	s := g.scim()
	const inactive = `{"userName":"a@x.example","externalId":"alice","active":false}`
	if w := askScim(s, "POST", "Users", inactive); w.Code != 201 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	want := []string{"end name a@x.example at " + provider, endAlice}
	if did := g.sessions.taken(); !slices.Equal(did, want) || g.counts.Of(ScimEnded) != 1 {
		t.Errorf("did %q, counted %s", did, g.counts.all())
	}
	s = g.signals(func(c *Config) { c.Provisioners, c.Before = s.cfg.Provisioners, s })
	if got := answerOf(t, askScim(s, "GET", "Users/"+both, "")); got["active"] != false {
		t.Errorf("after a reload: %v", got)
	}
	if w := askScim(s, "POST", "Groups", `{"displayName":"g","members":[{"value":"`+both+`"}]}`); w.Code != 201 ||
		g.counts.Of(ScimReconsidered) != 1 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestScimRefusals(t *testing.T) {
	g := newRig(t)
	s := g.scim()
	for name, w := range map[string]*httptest.ResponseRecorder{
		"no token":              ask(s, "DELETE", "/scim/v2/hr/Users/"+both, ""),
		"another's token":       ask(s, "DELETE", "/scim/v2/hr/Users/"+both, "", "Authorization", "Bearer upn-"+scimToken),
		"two tokens":            askScim(s, "DELETE", "Users/"+both, "", "Authorization", "Bearer "+scimToken),
		"no token, nothing":     ask(s, "GET", "/scim/v2/hr/nothing", ""),
		"no token, what it can": ask(s, "GET", "/scim/v2/hr/ServiceProviderConfig", ""),
	} {
		isChallenged := strings.HasPrefix(w.Header().Get("WWW-Authenticate"), `Bearer realm="curfew"`)
		if w.Code != http.StatusUnauthorized || !isChallenged || answerOf(t, w)["status"] != "401" {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
	if w := ask(s, "GET", "/scim/v2/nobody/Users", "", "Authorization", "Bearer "+scimToken); w.Code != http.StatusNotFound {
		t.Errorf("a provisioner that is not there: %d", w.Code)
	}
	if w := ask(s, "POST", "/scim/v2/hr/Users", `{"userName":"a"}`, "Authorization", "Bearer "+scimToken, "Content-Type", "text/plain"); w.Code != http.StatusUnsupportedMediaType {
		t.Errorf("text: %d", w.Code)
	}
	g.sessions.taken()
	g.sessions.set(errors.New("disk full"))
	if w := askScim(s, "DELETE", "Users/"+both, ""); w.Code != http.StatusServiceUnavailable ||
		w.Header().Get("Retry-After") == "" || strings.Contains(w.Body.String(), "disk") ||
		g.counts.Of(ScimFailed) != 1 {
		t.Errorf("sessions that cannot be ended: %d %s", w.Code, w.Body)
	}
	g.sessions.set(nil)
	codes := map[int]int{}
	for range 100 {
		codes[ask(s, "GET", "/scim/v2/hr/Users", "", "Authorization", "Bearer x").Code]++
	}
	if codes[http.StatusTooManyRequests] < 30 || g.counts.Of(ScimLimited) != codes[http.StatusTooManyRequests] {
		t.Errorf("answers to a hundred wrong tokens: %v", codes)
	}
	if w := askScim(s, "GET", "Users", ""); w.Code != http.StatusOK {
		t.Errorf("the client, at an address that is limited: %d", w.Code)
	}
	if strings.Contains(g.logs.String(), "scim-token") {
		t.Error("a token is in the log")
	}
}
