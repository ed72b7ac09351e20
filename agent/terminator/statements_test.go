// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

func everybody(*session.Session, api.RunningStatement) bool { return true }

func TestOrderSeesACancelInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &databaseRelay{running: 2, takes: 5 * time.Second}
		term, conn := r.start(t, false)
		conn.Database = true
		term.Cut(t.Context(), conn, errors.New("denied"))

		if _, running := term.StopStatements(t.Context(), 0, everybody); len(running) != 1 || running[0].Count != 2 {
			t.Errorf("during the cancel: %+v", running)
		}
		time.Sleep(r.takes)
		if _, running := term.StopStatements(t.Context(), 0, everybody); len(running) != 0 {
			t.Errorf("after its late success: %+v", running)
		}
	})
}

func TestCutHasTheProofOfAnEnd(t *testing.T) {
	for _, tc := range cancelCases {
		synctest.Test(t, func(t *testing.T) {
			r := &databaseRelay{running: tc.running, takes: tc.takes, silent: tc.silent}
			term, conn := r.start(t, tc.userspace)

			out, err := term.CutAndProve(t.Context(), conn, errors.New("denied"))
			destroyed, _, _ := out.Count()
			if err != nil || out.Statements != tc.want || destroyed != 1 || out.Verified == tc.userspace {
				t.Errorf("%s: %+v, %v", tc.name, out, err)
			}
		})
	}
}
