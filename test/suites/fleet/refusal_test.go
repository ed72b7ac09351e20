// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// These commands learn from the catalog that a service is denied, and never connect to it.
func TestRefusalOnTheLaptopIsRecorded(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	denied := func(names ...string) (yaml string) {
		for _, name := range names {
			yaml += fmt.Sprintf("  - {name: %s, upstream: '127.0.0.1:1', allow: '\"x\" in identity.groups'}\n", name)
		}
		return yaml
	}

	authority := filepath.Join(t.TempDir(), "authority")
	harness.NewLaptop(t).MustCurfew(t, "authority", "create", authority)
	gateway := f.add(t, "", func() string {
		return denied("command", "stdio", "env", "certificate") + local("allowed", "tcp", "127.0.0.1:1") +
			"  - {name: ssh, protocol: ssh, upstream: '127.0.0.1:22', allow: 'true', authority_file: " + authority +
			", gateway_addresses: [127.0.0.1/32], accounts: [{name: root, allow: 'false'}]}\n"
	})
	f.add(t, "", func() string { return denied("elsewhere") })
	f.signIn(t, gateway, nil)
	f.settle(t)

	f.says(t, "don't have access to it", "connect", "command", "--", "true")
	f.says(t, "don't have access to it", "connect", "elsewhere", "--", "true")
	f.says(t, "don't have access to it", "connect", "--stdio", "stdio")
	f.says(t, "don't have access to it", "env", "env")
	f.says(t, "don't have access to it", "ssh-certificate", "certificate")
	f.says(t, "error", "ssh-certificate", "ssh")
	f.says(t, "no local port", "env", "allowed")
	for i := range 6 {
		f.says(t, "don't have access to it", "env", fmt.Sprint("invented", i))
	}

	want := map[string]int{"command denied": 1, "elsewhere denied": 1, "stdio denied": 1, "env denied": 1,
		"certificate denied": 1, "ssh denied": 1, " unknown-service": 4} // three records, and a sum
	harness.Eventually(t, "the records", func() error {
		found, err := gateway.Control.Audit(t.Context(), api.AuditQuery{Action: api.AuditRefusal, Subject: "alice", Limit: 99})
		got := map[string]int{}
		for _, r := range found.Records {
			got[r.Service+" "+r.Reason]++
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("found %v, %v", got, err)
		}
		return nil
	})
	sso.MustAudit(t, gateway.Agent, api.AuditSignIn, "groups dba")
}
