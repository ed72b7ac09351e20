// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"net/netip"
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

func TestOnlyRootsGrantHasRoomOnAFullDisk(t *testing.T) {
	for source, want := range map[netip.AddrPort]class{{}: classAdmin, netip.MustParseAddrPort("10.0.0.1:1"): classSession} {
		if c := classOf(&api.AuditRecord{Action: api.AuditGrant, By: "root@control", Source: source}); c != want {
			t.Errorf("from %v, it counts among %s", source, budgets[c].name)
		}
	}
}
