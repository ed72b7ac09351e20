// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A person with the role kill ends a session over the network, without root. The audit trail of each node alone says who did it, and why. That is also
// so at a node at which the session had no connection.
func TestEveryNodeKnowsWhoEndedASession(t *testing.T) {
	t.Parallel()
	c := newClusterSite(t, "true", "", `admins: [{allow: '"security" in identity.groups', roles: [view, kill]}]`+"\n")
	c.Nodes[1].Echo(t, c.creds)
	carol := sso.NewUser(t, c.Nodes[0].Agent, "carol")
	carol.WithoutRoot(t)
	carol.MustLogin(t)
	carol.MustCurfew(t, "kill", "--agent", c.Nodes[0].Gateway, "--subject", "alice", "--reason", "laptop stolen",
		"--wait", harness.Timeout.String())
	for _, n := range c.Nodes {
		harness.Eventually(t, "a record at "+n.Name, func() error { // the asked node alone waits for its record
			var found api.AuditResult
			text := n.MustCurfew(t, "audit", "--subject", "alice", "--by", "carol@example.com (carol)", "-o", "json").Stdout
			if err := json.Unmarshal([]byte(text), &found); err != nil {
				return err
			}
			for _, r := range found.Records { // the command also has the records of other nodes
				if r.Node == n.Name && r.Action == api.AuditEnd && strings.HasPrefix(r.Message, "laptop stolen") {
					return nil
				}
			}
			return fmt.Errorf("found only %s", text)
		})
	}
}
