// SPDX-License-Identifier: Apache-2.0

//go:build linux

package clients

import (
	"regexp"
	"testing"
)

func TestPsqlShowsWhyAShutdownClosedItsConnection(t *testing.T) {
	t.Parallel()
	d := newDesk(t)
	open := func(statements string) *terminal {
		u := d.newUser(t)
		y := openTerminal(t, u.Laptop, d.psql(u))
		y.enter(t, "select 'rea'||'dy';"+statements)
		y.wait(t, 0, "ready")
		return y
	}
	idle := open("")
	busy := open(" select pg_sleep(600);")

	d.Stop(t)

	shutdown := regexp.MustCompile(`FATAL: +curfew: the proxy is shutting down`)
	busy.match(t, 0, shutdown)
	idle.enter(t, "select 1;")
	idle.match(t, 0, shutdown)
	d.checkCancelled(t)
}
