// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// checkOfTheUnit returns the arguments of the unit's ExecStartPre, for another file.
func checkOfTheUnit(t *testing.T, path string) []string {
	unit := kit.Must(os.ReadFile("../../../packaging/curfew.service"))(t)

	_, line, _ := strings.Cut(string(unit), "\nExecStartPre=curfew ")
	line, _, _ = strings.Cut(line, "\n")
	return strings.Fields(strings.Replace(line, "/etc/curfew/curfew.yaml", path, 1))
}

// WireGuard or DHCP can bring an address after the start. systemd gives up after five quick failures.
func TestStartWaitsForALateAddress(t *testing.T) {
	t.Parallel()
	const late, waiting = "10.77.0.1", "waiting "
	net := harness.NewNetwork(t, 1)
	config := harness.Config{Host: net.Hosts[0], Services: "  - {name: db, upstream: '127.0.0.1:1', allow: 'true'}\n"}
	a := harness.Start(t, config)
	a.Stop(t)
	operator := a.Operator()
	operator.Host = net.Hosts[0]
	checkArgs := checkOfTheUnit(t, a.ConfigPath())

	metrics := "metrics: " + late + ":9464\nmetrics_public: true\n"
	config.Extra = metrics + "mistake: true"
	a.Configure(t, config)
	if r := operator.Curfew(t, checkArgs...); r.Code != 1 || strings.Contains(r.Stderr, waiting) {
		t.Errorf("a wrong file must fail at once: %+v", r)
	}

	config.Extra = metrics
	a.Configure(t, config)
	launch := func() {
		a.Launch(t)
		kit.Eventually(t, "the agent waits", func() bool { return strings.Contains(a.Log(), waiting+"for this host") })
	}
	launch()
	harness.Signal(t, a.EnforcerPID(), syscall.SIGTERM)
	a.WaitExit(t)
	if strings.Contains(a.Log(), "error:") {
		t.Errorf("a stop must end the wait, and is no failure:\n%s", a.Log())
	}

	launch()
	check := operator.Background(t, operator.Command(t, checkArgs...))
	kit.Eventually(t, "the check waits", func() bool { return strings.Contains(check.Output(), late) })

	kit.Check(t, net.Hosts[0].Address("lo", late))
	a.WaitReady(t)
	kit.Eventually(t, "the check passes", func() bool { return strings.Contains(check.Output(), "is valid") })
	if n := strings.Count(a.Log()+check.Output(), waiting); n != 2 {
		t.Errorf("the agent and the check say %d times that they wait:\n%s%s", n, a.Log(), check.Output())
	}
}
