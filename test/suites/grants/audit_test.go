// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The gateway takes the commands and has their records, but the connection is at the host.
func (o *office) testSearchByService(t *testing.T) {
	_, files := o.gateway.CreateSession(t, "mallory", time.Hour)
	give(t, o.gateway, "mallory", time.Hour, o.host)
	o.host.Connect(t, files, "echo")

	o.gateway.MustCurfew(t, "lock", "--subject", "mallory", "--reason", "stolen", "--wait", harness.Timeout.String())
	o.gateway.MustCurfew(t, "revoke", "mallory", "prod", "--wait", harness.Timeout.String())

	search := func(action, service string) []api.AuditRecord {
		return harness.Decode[api.AuditResult](t, o.gateway.MustCurfew(t, "audit", "--subject", "mallory",
			"--action", action, "--service", service, "-o", "json")).Records
	}
	for _, action := range []string{api.AuditKill, api.AuditLock, api.AuditRevoke} {
		for service, want := range map[string]int{"echo": 1, "echo." + o.host.Name: 1, "reports": 0} {
			if got := search(action, service); len(got) != want {
				t.Errorf("%s at %s: %+v", action, service, got)
			}
		}
	}
}

// It leaves the gateway without the section "grants".
func (o *office) testReloadNamesHolders(t *testing.T) {
	id := o.give(t)

	o.gateway.Edit(t, declared, strings.Replace(declared, "4h", "5m", 1))
	mustContain(t, o.gateway.MustCurfew(t, "reload", "--dry-run").Stdout,
		`prod was shortened, but its holder "alice" keeps it`, "curfew revoke "+id)

	o.gateway.Edit(t, strings.Replace(declared, "4h", "5m", 1), "")
	note := o.gateway.MustCurfew(t, "reload").Stdout
	mustContain(t, note, `prod was removed, but its holder "alice" keeps it`)

	_, printed, _ := strings.Cut(note, "to revoke it: curfew ")
	printed, _, _ = strings.Cut(printed, "\n")
	mustContain(t, harness.NewLaptop(t).MustCurfew(t, strings.Fields(printed)...).Stdout, "alice's prod grant")
}
