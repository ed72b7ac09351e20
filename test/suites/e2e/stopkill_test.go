// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// An operator shortens a stop with a kill. The agent then has no connection left, but must still finish the kill.
func TestKillThatEndsADrainIsRecorded(t *testing.T) {
	t.Parallel()
	t.Run("through the agent", func(t *testing.T) { killDuringDrain(t, false) })
	t.Run("local", func(t *testing.T) { killDuringDrain(t, true) })
}

func killDuringDrain(t *testing.T, local bool) {
	const sessions = 20

	r := newRig(t, "limits: {drain_timeout: 10m}")
	for range sessions {
		_, creds := r.CreateSession(t, "alice", time.Hour)
		mustConnect(t, r.addr, creds)
	}

	harness.Signal(t, r.EnforcerPID(), syscall.SIGTERM)
	r.WaitLog(t, "draining")

	command := []string{"kill", "--subject", "alice"}
	if local {
		command = append(command, "--local", "--run", r.RunDir())
	}
	r.MustCurfew(t, command...)
	r.WaitExit(t)
	r.Run(t)

	for _, action := range []string{api.AuditKill, api.AuditEnd, api.AuditClose} {
		var found api.AuditResult
		out := r.MustCurfew(t, "audit", "--action", action, "-o", "json")
		kit.Check(t, json.Unmarshal([]byte(out.Stdout), &found))

		recorded := 0
		for _, record := range found.Records {
			if record.Kill != nil {
				recorded += len(record.Kill.Sessions)
			} else {
				recorded++
			}
		}
		if recorded != sessions {
			t.Errorf("%s: the trail has %d of %d sessions", action, recorded, sessions)
		}
	}
}
