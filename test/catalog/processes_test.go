// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// The person need not be connected: her jobs outlive her logins. test/vm has the services with the setting.
func TestKillNamesTheSSHServicesWhoseProcessesGoOn(t *testing.T) {
	t.Parallel()
	a := first(t, echo(t))
	b := join(t, a.Agent, service("box", peers.StartEcho(t), "protocol: ssh, allow: 'true'"), "")
	shows(t, a.Agent, "box", "services")
	a.CreateSession(t, "alice", time.Hour)

	for _, c := range []struct {
		at    *member
		flags string
		want  string
	}{
		{a, "--dry-run", "processes started through box may still run"},
		{a, "--wait " + harness.Timeout.String(), "processes started through box may still run"},
		{b, "--local --run " + b.Dir + "/run", `without the setting "processes" may still run`},
	} {
		out := c.at.Curfew(t, strings.Fields("kill --subject alice "+c.flags)...)
		if out.Code != 0 || !strings.Contains(out.Stdout, c.want) {
			t.Errorf("kill %s: %+v", c.flags, out)
		}
	}
}
