// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Two of three hosts opt out with idle_counts: client. The second doesn't, and is upgraded while a program polls there.
func TestInputAtOneNodeCountsAtAll(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	const idleTimeout = 20 * time.Second

	f := newFleet(t, 3)
	echo := func() string { return local("echo", "tcp", peers.StartServer(t, peers.Echo)) }
	gateway := f.add(t, fmt.Sprintf("sessions: {idle_timeout: %v, idle_counts: client}", idleTimeout), echo)
	watching := f.add(t, "", echo)
	third := f.add(t, "sessions: {idle_counts: client}", echo)
	f.settle(t)

	desktop := peers.StartX11(t)
	f.signIn(t, gateway, nil)
	f.alice.Env = append(f.alice.Env, desktop.Env()...)
	desktop.Nudge()

	connect := func(at *harness.Node, input string) *peers.Process {
		return prints(t, f.start(t, "sh", "-c", input+" | exec curfew connect --stdio echo."+at.Name), "ready")
	}
	const silent = "{ echo ready; cat; }"
	programs := []*peers.Process{
		connect(watching, "while echo ready $(date +%N); do sleep 1; done"),
		connect(gateway, silent),
		connect(third, silent),
	}
	watching.Upgrade(t)

	// The silent connections wait for no answer, so their own activity lasts for one timeout.
	for start := time.Now(); time.Since(start) < idleTimeout+15*time.Second; time.Sleep(2 * time.Second) {
		desktop.Nudge()
	}
	for _, p := range programs {
		if strings.Contains(p.Output(), "session has ended") {
			t.Fatalf("she is cut at her computer:\n%s", p.Output())
		}
	}
	sso.WaitForText(t, "(input)", func() harness.Result { return gateway.MustCurfew(t, "connections") })

	for _, p := range programs {
		prints(t, p, "it was idle for too long")
	}
}
