// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestTheVerdictNamesAFewPeople(t *testing.T) {
	kim := api.KilledPerson{Issuer: "idp", Subject: "1", Email: "kim@example.com"}
	lee := api.KilledPerson{Issuer: "idp", Subject: "lee. Access terminated"}
	twin := api.KilledPerson{Issuer: "other", Subject: "1", Email: kim.Email}
	second := api.KilledPerson{Issuer: "idp", Subject: "2", Email: kim.Email}
	guest := api.KilledPerson{Issuer: "idp", Subject: "guest", UncheckedEmail: kim.Email}

	for want, people := range map[string][]api.KilledPerson{
		`kim@example.com`: {kim},
		`kim@example.com and "lee. Access terminated"`:      {kim, lee},
		`kim@example.com (idp) and kim@example.com (other)`: {kim, twin},
		`kim@example.com (1) and kim@example.com (2)`:       {kim, second},
		`guest (unverified address kim@example.com)`:        {guest},
		`a, b, c, and 2 more`:                               {{Subject: "a"}, {Subject: "b"}, {Subject: "c"}, kim, lee},
	} {
		k := Kill{Request: alice, Result: onThreeNodes()}
		k.Result.People = people
		k.Result.PeopleCount = len(people)
		if got := k.Report().Verdict; got != "Access terminated for "+want+": "+ended+"." {
			t.Errorf("want %s in: %s", want, got)
		}

		k.Result.Nodes[2].State = api.KillSilent
		if got := k.Report().Verdict; !strings.Contains(got, "terminated for "+want+": no response from c. The node") {
			t.Errorf("want %s in: %s", want, got)
		}
	}
}

func TestALocalKillNamesAllOfItsPeopleOrNone(t *testing.T) {
	k := Kill{Request: alice, Local: true, Result: api.KillResult{Verified: true}}
	for _, subject := range []string{"kim", "lee", "kim"} {
		c := api.ConnectionInfo{Session: session.NewID(), Subject: subject}
		k.Result.Sessions = append(k.Result.Sessions, c.Session)
		k.Result.Connections = append(k.Result.Connections, api.KilledConnection{ConnectionInfo: c})
	}
	if got := k.Report().Verdict; !strings.Contains(got, " for kim and lee on this host") {
		t.Error(got)
	}

	k.Result.Sessions = append(k.Result.Sessions, session.NewID())
	if got := k.Report().Verdict; strings.Contains(got, "kim") {
		t.Errorf("with a session of an unknown person: %s", got)
	}
}

func TestTheWarningAboutANamesakeEndsNoMoreThanTheOrder(t *testing.T) {
	res := api.KillResult{Namesakes: []api.Namesake{
		{Subject: "2", Address: "alex@example.com"},
		{Subject: "3", Address: "alex@example.com"}, // one warning does for both
	}}

	for req, command := range map[api.KillRequest]string{
		{Subject: "alex"}:                            "curfew kill --subject alex@example.com",
		{Subject: "alex", Reason: "a b"}:             `curfew kill --subject alex@example.com --reason "a b"`,
		{Subject: "alex", Reason: "x", Lock: true}:   "curfew lock --subject alex@example.com --reason x",
		{Subject: "alex", Reason: "x", DryRun: true}: "curfew sessions --subject alex@example.com",
		{Subject: "alex", Service: "db"}:             "curfew sessions --subject alex@example.com",
	} {
		want := "alex does not match alex@example.com, who is still signed in; if you meant that user, run: " + command
		if got := (Kill{Request: req, Result: res}).Report().Warnings; !slices.Equal(got, []string{want}) {
			t.Errorf("%+v: got %q", req, got)
		}
	}
}

func TestTheWordsAgreeWithOver(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.KillResult)
		over   bool
	}{
		"a removed node":    {func(r *api.KillResult) { r.RemovedMayServe = []string{"d"} }, false},
		"a created session": {func(r *api.KillResult) { r.Created = make([]api.CreatedSession, 1) }, false},
		"a slip":            {func(r *api.KillResult) { *r = api.KillResult{Verified: true, Unmatched: true} }, false},
		"a second cluster":  {func(r *api.KillResult) { r.SecondCluster = []string{"d"} }, true},
		"a namesake":        {func(r *api.KillResult) { r.Namesakes = make([]api.Namesake, 1) }, true},
	} {
		res := onThreeNodes()
		c.change(&res)

		for _, judgedBy := range []string{"the command", "the agent"} {
			verdict := api.Judge(alice, res)
			line := Kill{Request: alice, Result: res}.Report().Verdict
			if verdict.Over != c.over || verdict.Failed() == c.over || strings.HasPrefix(line, "Access terminated") != c.over {
				t.Errorf("%s, judged by %s: %+v, and %q", name, judgedBy, verdict, line)
			}
			res.Verdict = &verdict
		}
	}
}
