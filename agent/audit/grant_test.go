// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/agent/api"
)

// slowTrail writes urgent records when nobody waits for them any more.
type slowTrail struct{ *rig }

func (s slowTrail) AddNow(ctx context.Context, records ...api.AuditRecord) error {
	<-ctx.Done()
	_ = s.rig.AddNow(ctx, records...)
	return ctx.Err()
}

func TestLateRecordOfAGrantIsCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.Trail = slowTrail{r}

		if r.Granted(api.GrantResult{Grant: api.Grant{ID: "g1"}}, api.Caller{}) == nil {
			t.Error("the grant is given without its record")
		}
		if len(r.records) != 2 || r.records[1].Action != api.AuditRevoke || r.records[1].Grant.ID != "g1" {
			t.Errorf("records: %+v", r.records)
		}
	})
}

func TestGrantRecordKnowsAnAdministrator(t *testing.T) {
	for role, want := range map[string]bool{api.AdminKill: true, api.AdminView: false} {
		r := newRig()
		err := r.Granted(api.GrantResult{}, api.Caller{Roles: []string{role}})
		if err != nil || r.records[0].ByAdmin != want {
			t.Errorf("with the role %s: %v, %+v", role, err, r.records)
		}
	}
}
