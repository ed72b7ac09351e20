// SPDX-License-Identifier: Apache-2.0

//go:build linux

package explain

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestTrailHasEachChangeWhenItTakesEffect(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	config := func(allow bool, connections int) harness.Config {
		return harness.Config{Services: fmt.Sprintf("  - {name: db, upstream: '127.0.0.1:1', allow: %t}", allow),
			Extra: fmt.Sprintf("sessions: {connections: %d}", connections)} // a reload does not apply it
	}
	a := harness.Start(t, config(false, 10))

	seen := 0
	check := func(want ...string) {
		t.Helper()
		trail := harness.Decode[api.AuditResult](t, a.MustCurfew(t, "audit", "--action", "policy", "-o", "json"))

		var got []string
		for _, r := range trail.Records[seen:] {
			if r.Changes == nil {
				continue
			}
			for _, c := range *r.Changes {
				if !c.OldUnknown || c.Key == "services[db].allow" {
					got = append(got, fmt.Sprintf("%s %s %s>%s", r.Reason, c.Key, c.Old, c.New))
				}
			}
		}

		seen = len(trail.Records)
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check("start services[db].allow >false")

	a.Configure(t, config(true, 20))
	expect(t, reload(t, a, "--dry-run"), 0)
	check()
	expect(t, reload(t, a), 0, "needs a restart")
	check("reload services[db].allow false>true")

	a.Configure(t, config(false, 20))
	a.Upgrade(t)
	check("upgrade sessions.connections 10>20", "upgrade services[db].allow true>false")

	a.Stop(t)
	a.Configure(t, config(true, 20))
	a.Run(t)
	check("start services[db].allow false>true")

	a.Stop(t)
	a.Run(t)
	check()

	a.Configure(t, config(true, 30))
	expect(t, reload(t, a), 0)
	kit.Check(t, syscall.Kill(a.ProxyPID(t), syscall.SIGKILL)) // the next proxy process applies the key
	a.WaitReady(t)
	check("start sessions.connections 20>30")

	a.Stop(t)
	kit.Check(t, os.WriteFile(filepath.Join(a.State(), "restored"), nil, 0o644))
	a.Run(t)
	check("start services[db].allow >true")
	expect(t, a.Curfew(t, "audit", "--action", "policy", "--service", "db"), 0, "start: allow: false → true")
}
