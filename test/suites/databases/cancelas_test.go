// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// testCancelAsAtPostgres has a statement that no cancel request ends. Each way in takes another path through the login.
func testCancelAsAtPostgres(t *testing.T, f *fixture) {
	extra := fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, peers.Canceller.PasswordFile(t))
	services := []service{{name: "clear", extra: extra}, {name: "secure", tls: true, extra: extra}}
	a := f.startAgent(t, harness.Config{}, services...)

	for _, s := range services {
		for _, way := range []way{ownPort, localPort} {
			c := a.newClient(t, cell{way, s})
			release := f.blockWrites(t)
			c.beginStubbornWrite(t)
			harness.Eventually(t, "a kill that succeeds", func() error { return killError(a.Curfew(t, "kill", c.session)) })
			release(0)
		}
	}

	c := a.newClient(t, cell{ownPort, services[0]})
	release := f.blockWrites(t)
	c.beginStubbornWrite(t)
	for _, right := range []string{"pg_read_all_stats", "pg_signal_backend"} {
		f.ask(t, "REVOKE "+right+" FROM "+peers.Canceller.User)
	}
	for _, right := range []string{"pg_read_all_stats", "pg_signal_backend"} {
		harness.Eventually(t, "a kill that asks for "+right, func() error {
			if res := a.Curfew(t, "kill", c.session); res.Code != exitLeft || !strings.Contains(res.Stdout, right) {
				return fmt.Errorf("%+v", res)
			}
			return nil
		})
		f.ask(t, "GRANT "+right+" TO "+peers.Canceller.User)
	}
	harness.Eventually(t, "a kill that succeeds", func() error { return killError(a.Curfew(t, "kill", c.session)) })
	release(0)
}

// testCancelAsWithPgMonitor is for administrators who may grant pg_monitor, but not pg_read_all_stats.
func testCancelAsWithPgMonitor(t *testing.T, f *fixture) {
	role := peers.Canceller.User
	f.ask(t, "REVOKE pg_read_all_stats FROM "+role)
	defer f.ask(t, "GRANT pg_read_all_stats TO "+role)

	extra := fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", role, peers.Canceller.PasswordFile(t))
	db := service{name: "clear", extra: extra}
	a := f.startAgent(t, harness.Config{}, db)
	c := a.newClient(t, cell{ownPort, db})
	release := f.blockWrites(t)
	c.beginStubbornWrite(t)

	harness.Eventually(t, "a kill that suggests pg_monitor", func() error {
		if res := a.Curfew(t, "kill", c.session); res.Code != exitLeft || !strings.Contains(res.Stdout, "pg_monitor") {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})

	f.ask(t, "GRANT pg_monitor TO "+role)
	defer f.ask(t, "REVOKE pg_monitor FROM "+role)

	harness.Eventually(t, "a kill that succeeds", func() error { return killError(a.Curfew(t, "kill", c.session)) })
	release(0)
}

func killError(res harness.Result) error {
	if res.Code > 1 {
		return fmt.Errorf("%+v", res)
	}
	return nil
}
