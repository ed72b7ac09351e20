// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"encoding/json"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestServiceOfAConnectorFindsItsSettingsAndGrants(t *testing.T) {
	q := &api.AuditQuery{Service: "ssh.web1"}
	for record, want := range map[api.AuditRecord]bool{
		{Action: api.AuditPolicy, Service: "ssh"}:                  true,
		{Action: api.AuditPolicy, Service: "ssh2"}:                 false,
		{Action: api.AuditGrant, Services: &[]string{"db", "ssh"}}: true,
		{Action: api.AuditGrant, Services: &[]string{"ssh2"}}:      false,
		{Action: api.AuditConnection, Service: "ssh.web1"}:         true,
		{Action: api.AuditConnection, Service: "ssh"}:              false,
	} {
		line, _ := json.Marshal(record)
		if found := Prefilter(q)(line) && q.Matches(&record); found != want {
			t.Errorf("%s is found: %t", line, found)
		}
	}
}
