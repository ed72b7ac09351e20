// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func TestDoctorSuggestsUserspaceOnlyIfTheGateIsMissing(t *testing.T) {
	for advice, want := range map[string]bool{
		"needs Linux 5.19": true,
		"either the host is too busy for this test or a firewall is dropping loopback packets: check both, then try again": false,
	} {
		err, ok := errors.AsType[*cli.Hinted](judgeHost([]agent.Finding{{Name: "gate", Hint: advice}}, false))
		if !ok || strings.Contains(err.Hint, "userspace") != want {
			t.Errorf("after %q: %#v", advice, err)
		}
	}
}

func TestStrictDoctorFailsOnlyOnFailedChecks(t *testing.T) {
	list := []agent.Finding{checkClock(), {Name: "other logins db", OK: true, Untested: true, Hint: "look yourself"}}
	if err := judgeAll(list); err != nil {
		t.Errorf("with mere information: %v", err)
	}

	err, ok := errors.AsType[*cli.Hinted](judgeAll(append(list, agent.Finding{Name: "upstream of db"})))
	if !ok || err.Code != cli.ExitLeft || !strings.Contains(err.Error(), "upstream of db") {
		t.Errorf("with a dead upstream: %#v", err)
	}
}

func TestDoctorCallsNothingMissingThatItMayNotTest(t *testing.T) {
	for name, canStart := range map[string]bool{"gate": false, "bpffs": true} {
		err, ok := errors.AsType[*cli.Hinted](judgeHost([]agent.Finding{{Name: name, Untested: true, Hint: "cause"}}, canStart))
		if !ok || !errors.Is(err, errTestDenied) || err.Hint != "cause" || (err.Code == cli.ExitLeft) != canStart {
			t.Errorf("%s: %#v", name, err)
		}
	}
}
