// SPDX-License-Identifier: Apache-2.0

//go:build linux

package e2e

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A second signal ends the wait, but the proxy process still ends its connections itself. Only then are statements
// cancelled, and the last lines and records written.
func TestSecondSignalEndsConnectionsInOrder(t *testing.T) {
	r := newRig(t, "limits: {drain_timeout: 10m}")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	mustConnect(t, r.addr, creds)
	harness.Signal(t, r.EnforcerPID(), syscall.SIGTERM)
	r.WaitLog(t, "draining")
	harness.Signal(t, r.EnforcerPID(), syscall.SIGTERM)
	r.WaitExit(t)
	r.WaitLog(t, "connection closed")
	if strings.Contains(r.Log(), "did not shut down cleanly") {
		t.Error("the proxy process was killed")
	}
	r.CheckNothingLeft(t)

	if err := exec.Command("grep", "-rq", `"action":"close"`, r.auditDir()).Run(); err != nil {
		t.Errorf("the trail lacks the end of the connection: %v", err)
	}
}
