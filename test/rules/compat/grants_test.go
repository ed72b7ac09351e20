// SPDX-License-Identifier: Apache-2.0

//go:build linux

package compat

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// requireGrant makes the service echo of a node need the grant prod.
func requireGrant(t *testing.T, n *harness.Agent) {
	config := kit.Must(os.ReadFile(n.ConfigPath()))(t)
	config = bytes.Replace(config, []byte("allow: 'true'"), []byte(`allow: '"prod" in grants'`), 1)
	kit.Check(t, os.WriteFile(n.ConfigPath(), append(config, "grants: [{name: prod, max: 1h}]\n"...), 0o600))
	n.MustCurfew(t, "reload")
}

// The release has not noted whether Entra ID vouches for an address, so the settings decide. No session ends.
func TestUpgradeDoubtsEarlierAddressesFromEntra(t *testing.T) {
	kit.Long(t)
	each(t, onlySeventh, func(t *testing.T, r release) {
		for _, trusts := range []bool{false, true} {
			s := r.installSample(t, harness.Config{Extra: "grants: [{name: prod, max: 1h}]\n"})
			s.Edit(t, "client_id:", fmt.Sprintf("profile: entra, trust_unverified_email: %t, client_id:", trusts))
			s.runRenewed(t)

			s.Connect(t, s.desk.Credentials(t), "echo")
			_, err := s.Control.Grant(t.Context(), api.GrantRequest{Who: email, Name: "prod", Reason: "INC-42"})
			isRefused := strings.Contains(fmt.Sprint(err), "not a subject or verified email address")
			if trusts && err != nil || !trusts && !isRefused {
				t.Errorf("with trust %t, a grant to the address: %v", trusts, err)
			}
		}
	})
}
