// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A node with more matching records than fit into one message sends the newest ones, and says that there are more.
func TestAuditOfABusyNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	const kills = 200
	for range kills {
		reason := strings.Repeat("<", 1000) // six bytes each in JSON
		_, err := r.nodes[1].Control.Kill(t.Context(), api.KillRequest{Group: "nobody", Reason: reason})
		kit.Check(t, api.ExceptVerdict(err))
	}
	found, err := r.nodes[0].Control.Audit(t.Context(), api.AuditQuery{Action: api.AuditKill, Limit: 1000})
	if err != nil || len(found.Silent) > 0 || len(found.Records) < kills/2 || !found.More {
		t.Errorf("%d records, more %t, no response from %v, %v", len(found.Records), found.More, found.Silent, err)
	}
}

func TestWhoWasOnAService(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	here, there := r.nodes[0], r.nodes[1]
	says := func(code int, pattern string, args ...string) {
		t.Helper()
		harness.Eventually(t, pattern, func() error {
			res := here.Curfew(t, append([]string{"audit"}, args...)...)
			if res.Code != code || !regexp.MustCompile(pattern).MatchString(res.Stdout+res.Stderr) {
				return fmt.Errorf("curfew audit %v: %+v", args, res)
			}
			return nil
		})
	}

	_, alice := here.CreateSession(t, "alice", time.Hour)
	_, formula := here.CreateSession(t, "=1+1", time.Hour)
	r.waitSessions(t, 2)
	r.openAll(t, alice, 0)
	there.mustOpen(t, formula, 0)
	says(0, `alice .* `+there.Name+` .* open\n`, "accesses", "--since", "now")

	here.MustCurfew(t, "kill", "--subject", "=1+1", patiently)
	says(0, `\r\n'=1\+1,.*,`+there.Name+`,.*,killed,1,`, "accesses", "--csv")
	says(0, `^TIME .*\n(.* connection .*\n){2}$`, "--action", "connection", "--node", there.Name, "--limit", "0")
	says(0, `no node has a service named "nothing"`, "accesses", "--service", "nothing")
	says(0, `warning: .* no record of user "alcie"\n.*\nhint: did you mean: alice`, "accesses", "--subject", "alcie", "--csv")

	there.Stop(t)
	says(1, `no response from `+there.Name, "accesses")

	here.Curfew(t, "cluster", "remove", there.Name) // its exit code says that the node has not confirmed
	says(0, `warning: `+there.Name+` was removed`, "accesses", "--node", there.Name)
}
