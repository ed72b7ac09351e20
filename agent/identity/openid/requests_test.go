// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

var update = flag.Bool("update", false, "write testdata/requests.txt anew")

// A change for one provider must change no request to another. After -update, the diff shows whom a change affects.
func TestRequestsOfEachProfile(t *testing.T) {
	const file = "testdata/requests.txt"
	var have []string
	for _, name := range slices.Sorted(slices.Values(profile.Names())) {
		have = append(have, requestsOf(t, name)...)
	}
	if *update {
		must(t, os.WriteFile(file, []byte(strings.Join(have, "")), 0o644))
	}

	text, err := os.ReadFile(file)
	must(t, err)
	want := slices.Collect(strings.Lines(string(text)))
	if !slices.Equal(have, want) {
		changed := slices.DeleteFunc(have, func(line string) bool { return slices.Contains(want, line) })
		t.Errorf("the requests differ from %s; these are new:\n%s", file, strings.Join(changed, ""))
	}
}

// requestsOf returns a line for each kind of request. The provider offers more than most profiles use.
func requestsOf(t *testing.T, profileName string) (lines []string) {
	note := func(kind string, values url.Values) {
		line := profileName + " " + kind + ":"
		for _, name := range slices.Sorted(maps.Keys(values)) {
			line += " " + name
			if name == "scope" || name != "code_verifier" && profile.CheckParameter(name, "") == nil {
				line += "=" + strings.ReplaceAll(values.Get(name), " ", "+")
			}
		}
		lines = append(lines, line+"\n")
	}

	f := imitate(t, product{document: object{"scopes_supported": scopes("offline_access", "groups"),
		"code_challenge_methods_supported": []string{"S256"}}})
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm() // the line would be empty
		scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		note(strings.TrimSpace(r.URL.Path+" "+scheme), r.Form)
		if r.URL.Path == "/device" {
			fmt.Fprint(w, deviceStarted)
		} else {
			fakeprovider.WriteTokens(w, 1, f.Sign(t, f.Claims()))
		}
	}
	f.Device = f.Token
	p := f.Connect(t, revalidated, func(c *openid.Config) { c.Profile = profileName })

	kinds := map[string]openid.Wanted{
		"first":   {Timed: true},
		"again":   {Timed: true, Prompt: true, Fresh: true},
		"step-up": {Timed: true, Prompt: true, ACR: []string{"mfa"}, MaxAge: time.Hour},
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		page, err := p.AuthURL(openid.AuthRequest{State: "s", Wanted: kinds[kind]})
		must(t, err)
		to, err := url.Parse(page)
		must(t, err)
		note(kind, to.Query())
	}

	s, err := p.Exchange(t.Context(), openid.AuthRequest{}, "c", "")
	must(t, err)
	_, _, err = p.Refresh(t.Context(), s.Tokens, s.Identity)
	must(t, err)

	a, err := p.AuthorizeDevice(t.Context())
	must(t, err)
	_, err = p.PollDevice(t.Context(), a.DeviceCode, a.CodeVerifier)
	must(t, err)
	return lines
}

const deviceStarted = `{"device_code":"d","user_code":"A","expires_in":60,"verification_uri":"https://idp.example/"}`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
