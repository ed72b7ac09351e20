// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

var alicesClaims = oidc.Claims{"preferred_username": "alice", "email": "alice@example.com", "email_verified": true}

// mustEndWith compares the last lines of a result of Screen with an expression.
func mustEndWith(t *testing.T, res harness.Result, code int, want string) {
	t.Helper()
	mustMatch(t, res, code, `(?:.*\n)*`+want)
}

func TestTheLastLineNamesThePerson(t *testing.T) {
	t.Parallel()
	d := sso.Deploy(t, "  - {name: db, upstream: '127.0.0.1:1', allow: 'true'}\n", "", "")
	agent := d.Agent
	kit.Check(t, d.Provider.SetClaims("alice", alicesClaims))
	sso.NewUser(t, agent, "alice").MustLogin(t)

	const alice = ` for alice@example\.com`
	mustEndWith(t, agent.Screen(t, "kill", "--subject", "alice", "--dry-run"), 0, `Dry run: .* 1 session`+alice+`\. .*`)
	mustMatch(t, agent.Screen(t, "kill", "--subject", "alice"), 0, `Access terminated`+alice+`: 1 session ended in .*`)
	mustMatch(t, agent.Screen(t, "kill", "--subject", "alice"), 0,
		`Access terminated`+alice+`: no live sessions or running statements\. .*`)

	repeat, res := agent.KillJSON(t, "--subject", "alice")
	if !repeat.AllClear || !repeat.Verdict.Over || res.Code != 0 || res.Stderr != "" {
		t.Errorf("the repeat in JSON: %+v", res)
	}
}

func TestNothingSignalsSuccessWhereAccessMayGoOn(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2})
	for _, name := range []string{"alice", "bob", "carol", "erin"} {
		s.signIn(t, name)
	}

	failed := 0
	want := func(command string, code int, ways ...string) {
		t.Helper()
		args := append(strings.Fields(command), "--reason", command)
		answer, res := s.front.KillJSON(t, args...)
		if v := answer.Verdict; res.Code != code || v.Over != (len(ways) == 0) || !slices.Equal(v.MayGoOn, ways) {
			t.Errorf("%s: want status %d and %q, got %d and %+v", command, code, ways, res.Code, v)
		}

		trail, err := s.front.Control.Audit(t.Context(), api.AuditQuery{Action: api.AuditKill, Node: s.front.Name, Limit: 1})
		kit.Check(t, err)
		r := trail.Records[0]
		if r.Reason != command || r.Kill.Verified != (len(ways) == 0) || r.Verdict.Over != r.Kill.Verified ||
			!slices.Equal(r.Verdict.MayGoOn, ways) {
			t.Errorf("%s: the record differs: %+v", command, r)
		}
		failed += min(len(ways), 1)
	}

	want("--subject alcie", 1, api.GoesOnUnmatched)
	want("--subject alcie --lock", 7, api.GoesOnUnmatched)
	want("--subject zzzzzzzz", 1, api.GoesOnUnmatched)
	want("--group zzzzzzzz --lock", 7, api.GoesOnUnmatched)
	want("--subject alice", 0)

	own := kit.Must(s.front.Control.Sessions(t.Context(), "bob", false))(t)
	s.front.CreateSession(t, "bob", time.Hour)
	want("--lock "+own[0].ID.String(), 3, api.GoesOnInCreatedSession)

	kit.Check(t, netfault.Cut(s.Net, 1))
	s.front.Curfew(t, "cluster", "remove", s.back.Name, "--wait", "1s")
	want("--subject carol", 3, api.GoesOnAtRemovedNode)
	want("--group nobody", 3, api.GoesOnAtRemovedNode, api.GoesOnUnmatched)
	want("--group nobody --lock", 3, api.GoesOnAtRemovedNode, api.GoesOnUnmatched)

	if metrics := s.front.Metrics(t); !strings.Contains(metrics, fmt.Sprintf(`"kill",verdict="not-over"} %d`, failed)) {
		t.Errorf("the metric doesn't count %d failed kills:\n%s", failed, metrics)
	}

	// A retry wouldn't help, so a webhook succeeds, but its record says what may go on.
	erin := &user{site: s, name: "erin"}
	got := erin.post(t, api.PathKill, "application/json", `{"subject":"erin"}`)
	recorded := erin.recordOf(t, order{action: api.AuditKill}).Verdict
	if got.status != http.StatusOK || recorded.Over || !slices.Equal(recorded.MayGoOn, []string{api.GoesOnAtRemovedNode}) {
		t.Errorf("the webhook: %+v, with the record %+v", got, recorded)
	}

	// The cluster has one member now.
	s.front.MustCurfew(t, "cluster", "confirm-stopped", s.back.Name)
	only := ` on ` + s.front.Name + ` \(the only node\)`
	s.signIn(t, "dave")
	mustEndWith(t, s.front.Screen(t, "kill", "--subject", "dave"), 0, `Access terminated for dave: 1 session ended`+only+` in .*`)
	mustEndWith(t, s.front.Screen(t, "kill", "--subject", "dave"), 0, `Access terminated for dave: no live .*`+only+`\. .*`)
	mustMatch(t, s.front.Screen(t, "kill", "--subject", "zzzzzzzz"), 1, `error: no live session matches`+only+`\nhint: .*`)
	mustEndWith(t, s.front.Screen(t, "drill"), 0, `The drill passed`+only+` in .*`)
}

func TestTheAdviceOfAFailedLockKeepsThePersonOut(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2})
	s.signIn(t, "alice").connect(t, s.back)
	kit.Check(t, netfault.Cut(s.Net, 1))

	failed := s.front.Curfew(t, "lock", "--subject", "alice", "--for", "8h", "--reason", "leaked", "--wait", "1s")
	advice := regexp.MustCompile(`terminated for alice: .* run this on that node: curfew ([^;]*); .* is hung, .*: ` +
		`curfew kill --local --subject alice --reason leaked\n\z`).FindStringSubmatch(failed.Stderr)
	if failed.Code != 3 || advice == nil {
		t.Fatalf("%+v", failed)
	}

	// The API has an error status for the same failure, and its client still gets the result.
	res, err := s.front.Control.Kill(t.Context(), api.KillRequest{Subject: "alice", Timeout: api.Seconds(time.Second)})
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != api.CodeNotOver || !res.Verdict.Has(api.ProblemNodeSilent) {
		t.Errorf("a kill with a silent node: %+v, %v", res, err)
	}

	s.back.Curfew(t, append(strings.Fields(advice[1]), "--wait", "1s")...) // it fails too, because front is silent
	locks, err := s.back.Control.Locks(t.Context())
	if len(locks) != 1 || locks[0].Subject != "alice" || locks[0].Expires.Sub(locks[0].Created) != 8*time.Hour {
		t.Fatalf("the cut-off node has the locks %+v: %v", locks, err)
	}

	// As the guide says, one command lifts both.
	kit.Check(t, netfault.Mend(s.Net, 1))
	harness.Eventually(t, "both locks", func() error {
		if locks, err := s.front.Control.Locks(t.Context()); len(locks) != 2 {
			return fmt.Errorf("%+v, %v", locks, err)
		}
		return nil
	})
	s.WaitJoined(t, s.Nodes...)
	mustEndWith(t, s.front.Screen(t, "unlock", "--subject", "alice"), 0, `Lifted lock \w+ on alice, lock \w+ on alice\.`)
}
