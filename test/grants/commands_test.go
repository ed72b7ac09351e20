// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/internal/sso"
)

func (o *office) testCommandInARefusal(t *testing.T) {
	prints(t, o.start(t, "", "curfew", "up", "--foreground"), "ADDRESS")
	port := decode[struct{ Services map[string]string }](t, o.alice.Curfew(t, "up", "-o", "json")).Services["echo"]
	if echo(sso.Dial(t, port)) == nil {
		t.Fatal("the port works without a grant")
	}

	refusal := o.alice.Curfew(t, "connect", "--stdio", "echo").Stderr
	mustContain(t, refusal, "closed until you have the grant prod", o.hint())
	_, printed, _ := strings.Cut(refusal, ": curfew ")
	given := o.carol.Curfew(t, strings.Fields(printed)...)
	undo := regexp.MustCompile(`revoke (\w+).*`).FindStringSubmatch(given.Stdout)
	if given.Code != 0 || undo == nil {
		t.Fatalf("curfew %s: %+v", printed, given)
	}

	id := undo[1]
	awaitGrant(t, o.host, id)
	c := sso.Dial(t, port)
	check(t, echo(c))
	mustContain(t, o.alice.Curfew(t, "status").Stdout, "your grant prod ("+id+")")
	sso.WaitForText(t, id, func() harness.Result { return o.host.Curfew(t, "audit", "accesses") })

	revoked := o.carol.Curfew(t, append(strings.Fields(undo[0]), "--wait", harness.Timeout.String())...)
	mustContain(t, revoked.Stdout, "1 connection ended")
	mustBeCut(t, c)
}

func (o *office) testWrongCommands(t *testing.T) {
	for _, c := range []struct {
		by         *sso.User
		args, want string
	}{
		{o.alice, "alice prod", "neither give nor take"},
		{o.carol, "carol prod", "only to others"},
		{o.carol, "alice prod --for 5h", "between 1s and 4h"},
		{o.carol, "boss prod", "anybody could have chosen that name"},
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
	id := decode[api.GrantResult](t, given).Grant.ID

	r := o.gateway.MustCurfew(t, "kill", "--subject", "carol", "--wait", harness.Timeout.String())
	mustContain(t, r.Stderr, "alice keeps the grant prod", "curfew revoke "+id)
	revoke(t, o.gateway, id)
}
