// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestKeepingAddsWhatTheUserHasShown(t *testing.T) {
	user := session.Identity{ACR: "silver", AMR: []string{"otp"}}
	of := func(service, acr, amr string, age time.Duration) requirement {
		return requirement{service: service,
			ACR: strings.Fields(acr), AMR: strings.Fields(amr), MaxAge: age}
	}
	for name, tc := range map[string]struct{ asked, other, want requirement }{
		"no requirement":  {other: of("db", "", "", 0)},
		"not shown":       {other: of("db", "gold", "otp", 0)},
		"only an age":     {other: of("db", "", "", time.Hour)},
		"without its age": {other: of("db", "silver", "otp", time.Hour), want: of("db", "silver", "otp", 0)},
		"same service":    {of("db", "", "otp", 0), of("db", "", "otp", 0), of("db", "", "otp", 0)},
		"both methods":    {of("a", "", "hwk", time.Hour), of("db", "", "otp", 0), of("a", "", "otp hwk", time.Hour)},
		"common acr":      {of("a", "iron gold", "", 0), of("db", "silver gold", "", 0), of("a", "gold", "", 0)},
		"no common acr":   {of("a", "gold", "", 0), of("db", "silver", "", 0), of("a", "gold", "", 0)},
	} {
		other := api.Service{Name: tc.other.service, Require: api.RequireOf(tc.other.Requirement)}
		got := tc.asked.keeping([]api.Service{other}, user)
		if got.service != tc.want.service || got.MaxAge != tc.want.MaxAge ||
			!slices.Equal(got.ACR, tc.want.ACR) || !slices.Equal(got.AMR, tc.want.AMR) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestCheckKeptRefusesAWeakerExtensionByDevice(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.shopRequires, b.acr = &api.Require{ACR: []string{"gold"}}, "gold"
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	key := b.table.Select(session.Selector{Subject: "alice"}, false)[0].Session.Key
	check := func(key session.Key, acr, method string) error {
		lg := &login{key: key}
		lg.signIn.Identity.ACR = acr
		return b.logins.checkKept(lg, method)
	}
	if err := check(key, "", session.MethodDevice); err == nil || !strings.Contains(err.Error(), "not the way shop requires") {
		t.Errorf("without the second factor: %v", err)
	}
	for name, err := range map[string]error{
		"with the second factor": check(key, "gold", session.MethodDevice),
		"in a browser":           check(key, "", session.MethodBrowser),
		"first sign-in":          check(session.Key{1}, "", session.MethodDevice),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled})
	if err := check(key, "", session.MethodDevice); err != nil {
		t.Errorf("after the end of the session: %v", err)
	}
}
