// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kernels

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/notrace"
)

// This uses the real programs, so it can't run on a host: if the guard were broken, they would be loaded.
func TestIsolateRefusesProcessTracking(t *testing.T) {
	const suiteVar = "CURFEW_TEST_SUITE"
	if os.Getenv(suiteVar) != "" {
		kit.Isolate()
		harness.Start(t, harness.Config{Program: "/bin/curfew",
			Services: "  - {name: ssh, protocol: ssh, upstream: '127.0.0.1:22', processes: end-on-kill, allow: 'true'}\n"})
		return
	}

	suite := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	suite.Env = append(os.Environ(), suiteVar+"=1")
	out, err := suite.CombinedOutput()
	if err == nil {
		t.Errorf("the suite passed:\n%s", out)
	}

	for _, want := range []string{"this host cannot track processes", notrace.ErrRefused.Error()} {
		if !strings.Contains(string(out), want) {
			t.Errorf("%q is missing:\n%s", want, out)
		}
	}
}
