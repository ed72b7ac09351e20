// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// hasGrants is false for another program, which can be an earlier release.
func hasGrants() bool { return harness.TestsThisTree() }

// grant must work exactly if the person is signed in.
func (e *episode) grant(s step) error {
	if !hasGrants() {
		return errSkipped
	}
	p := pick(e.people, s.who)
	result := e.at(s, "grant for %s", p.subject).Curfew(e.t, "grant", p.subject, "prod", "--reason", rand.Text(), "-o", "json")

	signedIn := slices.ContainsFunc(e.live(), func(l *login) bool { return l.person == p })
	switch {
	case signedIn != (result.Code == 0):
		return fmt.Errorf("signed in: %t, but: %+v", signedIn, result)
	case !signedIn:
		return nil
	}

	var given api.GrantResult
	err := json.Unmarshal([]byte(result.Stdout), &given)
	p.grants = append(p.grants, given.Grant.ID)
	e.spreading = len(given.Unconfirmed) > 0
	return err
}

// revoke must report the connections that have needed the grant, and the grants that stay.
func (e *episode) revoke(s step) error {
	p := pick(slices.DeleteFunc(slices.Clone(e.people), func(p *person) bool { return len(p.grants) == 0 }), s.who)
	if p == nil {
		return errSkipped
	}
	id := pick(p.grants, s.how)
	p.grants = slices.DeleteFunc(p.grants, func(other string) bool { return other == id })
	result := e.at(s, "revoke %s of %s", id, p.subject).Curfew(e.t, "revoke", id, "-o", "json")

	cut := 0
	for r := range e.held {
		if !r.allowed() {
			cut++
		}
	}

	var report api.RevokeResult
	err := json.Unmarshal([]byte(result.Stdout), &report)
	ended := report.Result.Totals().Destroyed // the last check can have left connections that are just closing
	if err != nil || result.Code != 0 || ended < cut || len(report.Remaining) != len(p.grants) {
		return fmt.Errorf("%d connections must end, and %v stay: %+v", cut, p.grants, result)
	}
	return nil
}

// checkKeptGrants checks that a kill has listed the grants of its people.
func checkKeptGrants(report api.KillResult, ended []*login) error {
	for _, l := range ended {
		for _, id := range l.person.grants {
			if !slices.ContainsFunc(report.Grants, func(g api.Grant) bool { return g.ID == id }) {
				return fmt.Errorf("the kill does not list the grant %s of %s", id, l.person.subject)
			}
		}
	}
	return nil
}

// The random episodes of a short run may lack these steps.
func TestGrantBelongsToThePerson(t *testing.T) {
	t.Parallel()
	e := startSite(t, 3).play([]step{
		{action: "grant"}, {action: "sign in"}, {action: "grant", node: 1}, {action: "kill", how: 3},
		{action: "sign in", node: 2}, {action: "sign in", how: 1}, {action: "extend"}, {action: "grant"},
		{action: "upgrade", node: 2}, {action: "revoke", node: 2}, {action: "restart"}, {action: "revoke", node: 1},
	})
	if e.err != nil {
		t.Errorf("%s\n=> %v", strings.Join(e.story, "\n"), e.err)
	}
}
