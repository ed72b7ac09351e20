// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// After the removal, no member knows the service or its rule.
func TestARevocationReportsTheStatementsOfARemovedNode(t *testing.T) {
	t.Parallel()
	service := strings.Replace(shop, "'true'", `'"prod" in grants'`, 1)
	s := startSite(t, harness.ClusterConfig{Nodes: 2, Services: service, Extra: "grants: [{name: prod, max: 1h}]\n"})
	s.startDatabase(t)

	s.front.Reconfigure(t, service, "")

	alice := s.signIn(t, "alice")
	given, err := s.front.Control.Grant(t.Context(), api.GrantRequest{Who: "alice", Name: "prod", Reason: "INC-42"})
	kit.Check(t, err)
	alice.beginStatement(t)

	mustReport := func(when string) {
		res := s.front.Curfew(t, "revoke", given.Grant.ID, "--wait", harness.Timeout.String())
		if res.Code != 3 || !strings.Contains(res.Stdout, "alice's statement on shop") {
			t.Errorf("%s: %+v", when, res)
		}
	}
	mustReport("at first")
	s.back.Stop(t)
	mustReport("after the stop")
	s.front.Curfew(t, "cluster", "remove", s.back.Name)
	mustReport("after the removal")
}
