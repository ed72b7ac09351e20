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
		api.AuditCertificate, api.AuditKeep, api.AuditDrill}
	for _, action := range api.AuditActions() {
		record := &api.AuditRecord{Action: action, Reason: "logout"}
		if classOf(record) == classAdmin && !slices.Contains(privileged, action) {
			t.Errorf("records of %q can push out those of kills", action)
		}
	}
}

func TestTheVerdictOnASecurityEventHasRoomOnAFullDisk(t *testing.T) {
	if c := classOf(&api.AuditRecord{Action: api.AuditOrder, Reason: "provider-revoked"}); c != classAdmin {
		t.Errorf("it counts among %s", budgets[c].name)
	}
}

func TestOnlyAdministratorsGrantsHaveRoomOnAFullDisk(t *testing.T) {
	for byAdmin, want := range map[bool]class{true: classAdmin, false: classSession} {
		for _, action := range []string{api.AuditGrant, api.AuditRevoke} {
			if c := classOf(&api.AuditRecord{Action: action, ByAdmin: byAdmin}); c != want {
				t.Errorf("%s, by an administrator: %t, counts among %s", action, byAdmin, budgets[c].name)
			}
		}
	}
}
