// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestReportedRefusalIsChecked(t *testing.T) {
	nodes := []string{"gw2"}
	check := RefusalCheck{OwnRules: func(string) error { return nil },
		Services: []api.ServiceInfo{{Name: "db", Nodes: nodes}, {Name: "vault", Nodes: nodes},
			{Name: "ssh.web17", Connector: "web17"}, {Name: "ssh.web18", Connector: "web18"}},
		Catalog: []api.CatalogService{{Name: "ssh.web18"},
			{Name: "vault", Missing: "a second factor", Nodes: nodes}}}

	for requested, want := range map[string]string{
		"DB":        "db; denied: the service's policy does not allow it",
		"db.gw2":    "db; denied: the service's policy does not allow it",
		"vault":     "vault; step-up-required: a second factor",
		"ssh.web17": "ssh.web17; denied: the service's policy does not allow it",
		"ssh.web18": "ssh.web18; <nil>",
		"ssh.web19": `; unknown-service: the client requested "ssh.web19"`,
	} {
		service, why := check.Confirm(requested, nil)
		if got := fmt.Sprintf("%s; %v", service, why); got != want {
			t.Errorf("%s: got %q, want %q", requested, got, want)
		}
	}
}
