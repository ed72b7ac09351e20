// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// step is what a provider says at a sign-in or a refresh, as the members of a JSON object, and what the agent makes of
// it.
type step struct{ token, userInfo, want string }

const (
	none    = "none"  // no ID token, or an error of the userinfo endpoint
	refused = "error" // as step.want
	ab      = `"groups":["a","b"]`
	onlyA   = `"groups":["a"]`
	onlyB   = `"groups":["b"]`
)

// walk signs in with the first step, and refreshes with the others. It compares what describe returns.
func walk(t *testing.T, f *fakeprovider.Provider, p *openid.Provider, describe func(session.Identity) string,
	steps []step) {
	t.Helper()
	mine := request()
	var s openid.SignIn
	for i, step := range steps {
		f.UserInfo = answerJSON(http.StatusOK, strings.Replace(`{"sub":"alice",`+step.userInfo+`}`, ",}", "}", 1))
		if step.userInfo == none {
			f.UserInfo = answerJSON(http.StatusUnauthorized, "")
		} else if strings.HasPrefix(step.userInfo, "{") {
			f.UserInfo = answerJSON(http.StatusOK, step.userInfo)
		}
		f.Token = func(w http.ResponseWriter, _ *http.Request) {
			token := ""
			if step.token != none {
				token = f.IDToken(t, mine.Nonce, func(c object) { _ = json.Unmarshal([]byte("{"+step.token+"}"), &c) })
			}
			fakeprovider.WriteTokens(w, i, token)
		}
		var err error
		if i == 0 {
			s, err = p.Exchange(t.Context(), mine, "code", "")
		} else {
			s.Tokens, s.Identity, err = p.Refresh(t.Context(), s.Tokens, s.Identity)
		}
		have := describe(s.Identity)
		if err != nil {
			have = refused
		}
		if have != step.want {
			t.Errorf("step %d: %q (%v), want %q", i, have, err, step.want)
		}
	}
}

func groupsOf(i session.Identity) string { return strings.Join(i.Groups, ",") }

func TestGroupsOfTwoSources(t *testing.T) {
	const elsewhere = `"_claim_names":{"groups":"src"},"_claim_sources":{"src":{"endpoint":"https://idp.example"}}`
	tooMany := `"groups":["g"` + strings.Repeat(`,"g"`, 2000) + "]"
	for name, steps := range map[string][]step{
		"too many in userinfo":             {{"", tooMany, refused}},
		"too many in userinfo later":       {{"", "", ""}, {"", tooMany, refused}},
		"the token has a part of too many": {{onlyA, tooMany, "a"}, {onlyA, tooMany, "a"}},

		"only in userinfo": {{"", ab, "a,b"}, {"", onlyA, "a"}, {none, ab, "a,b"}, {"", "", ""},
			{"", onlyB, "b"}},
		"only in the token":            {{ab, "", "a,b"}, {none, "", "a,b"}, {onlyA, none, "a"}, {"", "", ""}},
		"the first group, and no more": {{"", "", ""}, {onlyA, "", "a"}, {none, "", "a"}, {"", "", ""}},
		"thin later tokens":            {{ab, ab, "a,b"}, {"", ab, "a,b"}, {"", onlyA, "a"}, {"", "", ""}},
		"userinfo leaves them out":     {{ab, ab, "a,b"}, {ab, "", "a,b"}, {ab, none, "a,b"}},
		"stale tokens":                 {{ab, ab, "a,b"}, {ab, onlyA, "a"}, {ab, onlyA, "a"}, {ab, `"groups":[]`, ""}},
		"stale tokens, no claim":       {{ab, ab, "a,b"}, {ab, onlyA, "a"}, {ab, none, refused}, {ab, "", ""}},
		"stale userinfo, no claim":     {{ab, ab, "a,b"}, {onlyA, ab, "a"}, {none, ab, "a"}, {"", ab, ""}},
		"a part in the token":          {{onlyA, ab, "a,b"}, {none, onlyB, "b"}, {none, "", ""}},
		"a part in userinfo":           {{ab, onlyA, "a,b"}, {none, "", "b"}, {"", "", ""}},
		"stale userinfo":               {{ab, ab, "a,b"}, {onlyA, ab, "a"}, {`"groups":[]`, ab, ""}},
		"different lists": {{onlyA, onlyB, "a,b"}, {none, onlyB, "a,b"}, {onlyA, none, refused},
			{onlyA, "", "a"}},
		"userinfo fails later": {{"", ab, "a,b"}, {"", none, refused}, {none, none, refused}, {"", ab, "a,b"}},
		"userinfo never works": {{onlyA, none, "a"}, {ab, none, "a,b"}, {"", none, ""}},
		"userinfo of another user": {{onlyA, `{"sub":"mallory","groups":["root"]}`, "a"},
			{onlyA, `{"sub":"mallory","groups":["root"]}`, "a"}, {none, `{"sub":"mallory","groups":["root"]}`, refused}},
		"userinfo of the wrong type": {{onlyA, `"groups":{"a":1}`, "a"}},
		"too many for the token":     {{elsewhere, ab, "a,b"}, {elsewhere, "", refused}, {elsewhere, none, refused}},
		"odd names": {{`"groups":["","x\u00a0y","` + strings.Repeat("n", 300) + `"]`, "",
			"x\u00a0y," + strings.Repeat("n", 300)}},
	} {
		t.Run(name, func(t *testing.T) {
			f := imitate(t, product{})
			walk(t, f, f.Connect(t), groupsOf, steps)
		})
	}
}

// A policy can refuse the members of a group. So an outage of userinfo must not sign anybody in without groups.
func TestSignInNeedsUserInfoThatHasTheGroups(t *testing.T) {
	f := imitate(t, product{})
	p := f.Connect(t)
	for _, s := range []step{{"", none, ""}, {"", ab, "a,b"}, {"", none, refused}, {onlyA, none, "a"}} {
		walk(t, f, p, groupsOf, []step{s})
	}
}

func TestNamesOfTwoSources(t *testing.T) {
	const (
		one, two = `"email":"1@x"`, `"email":"2@x"`
		yes, no  = `"email_verified":true`, `"email_verified":false`
	)
	describe := func(i session.Identity) string {
		return strings.TrimSpace(fmt.Sprint(i.Name, " ", i.UserName, " ", i.Email,
			map[bool]string{true: "?"}[i.EmailUnverified]))
	}
	for name, steps := range map[string][]step{
		"left out later": {{`"name":"A",` + one, `"preferred_username":"al"`, "A al 1@x"}, {"", "", "A al 1@x"}},
		"renamed":        {{`"preferred_username":"al"`, "", "al al"}, {"", `"preferred_username":"bo"`, "bo bo"}},
		"verified later": {{one + "," + no, "", "1@x?"}, {one, "", "1@x?"}, {"", "", "1@x?"},
			{one + "," + yes, "", "1@x"}},
		"in the other": {{one, one + "," + no, "1@x?"}, {one + "," + yes, one + "," + no, "1@x?"},
			{"", yes, "1@x?"}},
		"without an address": {{one + "," + yes, "", "1@x"}, {no, "", "1@x?"}},
		"of another address": {{one + "," + no, two + "," + yes, "1@x?"}, {one + "," + yes, two + "," + no, "1@x"}},
		"as a string": {{one + `,"email_verified":"false"`, "", "1@x?"},
			{one + `,"email_verified":"True"`, "", "1@x"}},
		"beside a bad name": {{one, no + `,"name":5`, "1@x?"}},
		"changed":           {{one + "," + yes, "", "1@x"}, {"", two + "," + no, "2@x?"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := imitate(t, product{})
			walk(t, f, f.Connect(t), describe, steps)
		})
	}
	f := imitate(t, product{})
	p := f.Connect(t)
	walk(t, f, p, describe, []step{{one, one + "," + yes, "1@x"}})
	walk(t, f, p, describe, []step{{two, none, "2@x?"}, {two, none, "2@x?"}, {two, two + "," + yes, "2@x"}})
	p = f.Connect(t, func(c *openid.Config) { c.TrustUnverifiedEmail, c.UserNameClaim = true, "login" })
	walk(t, f, p, describe, []step{{one + "," + no, `"login":"al","name":"A"`, "A al 1@x"}})
}

func TestSignedUserInfo(t *testing.T) {
	f, other := imitate(t, product{}), fakeprovider.Start(t)
	p := f.Connect(t)
	claims := func(more object) object { return with(with(f.Claims(), object{"groups": "a"}), more) }
	for token, want := range map[string]string{
		f.Sign(t, claims(nil)): "a", other.Sign(t, claims(nil)): "", f.Sign(t, claims(object{"aud": "them"})): "",
		f.Sign(t, claims(object{"iss": other.URL})): "", f.Sign(t, claims(object{"sub": "mallory"})): "",
	} {
		f.UserInfo = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/jwt")
			fmt.Fprint(w, token)
		}
		f.Token = func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") }
		_, user, err := p.Refresh(t.Context(), openid.Tokens{Refresh: []byte("r")}, session.Identity{Subject: "alice"})
		if groupsOf(user) != want || (err == nil) != (want != "") {
			t.Errorf("%q, %v; want %q", user.Groups, err, want)
		}
	}
}
