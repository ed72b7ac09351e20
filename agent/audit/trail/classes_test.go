// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestUsersCannotFillTheClassOfAdministrators(t *testing.T) {
	privileged := []string{api.AuditKill, api.AuditLock, api.AuditUnlock, api.AuditPolicy, api.AuditCluster, api.AuditGap,
		api.AuditCertificate}
	for _, action := range api.AuditActions() {
		if classOf(&api.AuditRecord{Action: action}) == classAdmin && !slices.Contains(privileged, action) {
			t.Errorf("records of %q can push out those of kills", action)
		}
	}
}
