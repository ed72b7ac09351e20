// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func (o *office) testCommandInARefusal(t *testing.T) {
	prints(t, o.start(t, "", "curfew", "up", "--foreground"), "ADDRESS")
	port := harness.Decode[struct{ Services map[string]string }](t, o.alice.Curfew(t, "up", "-o", "json")).Services["echo"]
	if !probe.IsCut(t, harness.Dial(t, port)) {
		t.Fatal("the port works without a grant")
	}

	refusal := o.alice.Curfew(t, "connect", "--stdio", "echo").Stderr
	mustContain(t, refusal, "closed until you have the grant prod", o.hint())
	_, printed, _ := strings.Cut(refusal, ": curfew ")
	given := o.carol.Curfew(t, strings.Fields(printed)...)
	undo := strings.TrimPrefix(regexp.MustCompile(`curfew revoke .*`).FindString(given.Stdout), "curfew ")
	if given.Code != 0 || undo == "" {
		t.Fatalf("curfew %s: %+v", printed, given)
	}

	id := harness.Decode[[]api.Grant](t, o.gateway.MustCurfew(t, "grants", "-o", "json"))[0].ID
	awaitGrant(t, o.host, id)
	c := harness.Dial(t, port)
	kit.Check(t, probe.Echo(c))
	mustContain(t, o.alice.Curfew(t, "status").Stdout, "your grant prod ("+id+")")
	sso.WaitForText(t, id, func() harness.Result { return o.host.Curfew(t, "audit", "accesses") })

	revoked := o.carol.Curfew(t, append(strings.Fields(undo), "--wait", harness.Timeout.String())...)
	mustContain(t, revoked.Stdout, "1 connection ended")
	probe.MustBeCut(t, c)
}

func (o *office) testRevokeAfterAnExtension(t *testing.T) {
	ticket := o.give(t)
	first := o.give(t)
	tunnel := prints(t, o.start(t, "ping", "curfew", "connect", "--stdio", "echo"), "ping")
	records := func() []api.AuditRecord {
		return harness.Decode[api.AuditResult](t,
			o.gateway.MustCurfew(t, "audit", "--action", "revoke", "--limit", "2", "-o", "json")).Records
	}

	mustContain(t, revoke(t, o.gateway, ticket), "nothing to terminate", "another grant still allows access", "curfew revoke "+first)
	byID := records()
	record := byID[len(byID)-1]
	mustContain(t, record.Message, "access continues", first)
	if !record.Verdict.Over {
		t.Errorf("the verdict on the one grant is %v", record.Verdict)
	}

	for _, wrong := range []api.RevokeRequest{{Who: "alice"}, {Name: "prod"}, {ID: first, Who: "alice", Name: "prod"}} {
		if _, err := o.gateway.Control.Revoke(t.Context(), wrong); err == nil {
			t.Errorf("%+v is accepted", wrong)
		}
	}

	extended := o.carol.Curfew(t, "grant", "alice", "prod", "--reason", "x", "--agent", o.gateway.Gateway)
	_, printed, _ := strings.Cut(extended.Stdout, ": curfew ")
	r := o.carol.Curfew(t, append(strings.Fields(printed), "--wait", harness.Timeout.String())...)
	if r.Code != 0 || !strings.Contains(r.Stdout, "(2 grants): 1 connection ended") || r.Stderr != "" {
		t.Fatalf("curfew %s: %+v", printed, r)
	}
	mustContain(t, finalOutput(t, tunnel), "your grant for echo was revoked")

	if got := records(); got[0].Grant.ID != first || got[1].Grant.Reason != "x" {
		t.Errorf("each grant needs a record: %+v", got)
	}
}

func (o *office) testWrongCommands(t *testing.T) {
	for _, c := range []struct {
		by         *sso.User
		args, want string
	}{
		{o.alice, "alice prod", "aren't allowed to give or take"},
		{o.carol, "carol prod", "only give prod to others"},
		{o.carol, "alice prod --for 5h", "between 1s and 4h"},
		{o.carol, "boss prod", "anyone could have chosen that name"},
	} {
		r := c.by.Curfew(t, strings.Fields("grant "+c.args+" --reason x --agent "+o.gateway.Gateway)...)
		if r.Code != 1 || !strings.Contains(r.Stderr, c.want) {
			t.Errorf("%s gives %s: %+v", c.by.Name, c.args, r)
		}
	}

	if list, err := o.gateway.Control.Grants(t.Context()); err != nil || len(list) > 0 {
		t.Errorf("grants: %+v, %v", list, err)
	}
}

func (o *office) testTunnelSaysWhy(t *testing.T) {
	id := o.give(t)
	tunnel := prints(t, o.start(t, "ping", "curfew", "connect", "--stdio", "echo"), "ping")

	revoke(t, o.gateway, id)
	mustContain(t, finalOutput(t, tunnel), "your grant for echo was revoked: all done")
}

func (o *office) testKillListsGrants(t *testing.T) {
	given := o.carol.Curfew(t, "grant", "alice", "prod", "--reason", "x", "--agent", o.gateway.Gateway, "-o", "json")
	id := harness.Decode[api.GrantResult](t, given).Grant.ID

	r := o.gateway.MustCurfew(t, "kill", "--subject", "carol", "--wait", harness.Timeout.String())
	mustContain(t, r.Stderr, "alice keeps the grant prod", "curfew revoke "+id)
	revoke(t, o.gateway, id)
}
