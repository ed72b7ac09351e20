// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The old program takes over again, and must learn of the signal.
func TestStopWhileTheNewProgramHangs(t *testing.T) {
	t.Parallel()
	n := start(t, options{extra: "limits: {drain_timeout: 100ms}"}).nodes[0]
	install(t, n, script(t, n, isEnforcer, "export CURFEW_RESUME_FAULT=hang"))
	harness.Signal(t, n.EnforcerPID(), syscall.SIGUSR2)
	kit.Eventually(t, "the new program", func() bool { return strings.Contains(n.Log(), "hangs, for a test") })
	harness.Signal(t, n.EnforcerPID(), syscall.SIGTERM)
	n.WaitExit(t)
	n.CheckNothingLeft(t)
}
