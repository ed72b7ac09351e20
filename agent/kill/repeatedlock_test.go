// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func TestWhenALockIsARetry(t *testing.T) {
	for _, c := range []struct {
		length, after time.Duration
		other         roster.State // from a second after the first lock
		isRetry       bool
	}{
		{0, 24 * time.Hour, roster.Alive, true},
		{time.Hour, 59 * time.Second, roster.Alive, true},
		{time.Hour, time.Minute, roster.Alive, false},
		{0, 10 * time.Second, roster.Down, true},
		{0, time.Hour, roster.Down, false}, // that node may have lifted the lock
		{0, time.Hour, roster.Stopped, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var nodes fanouttest.Cluster
			nodes.Add("other", "other")
			x := withUsers(Config{Fanout: nodes.Add("self", "self")})
			lock := func() string {
				req := api.LockRequest{Subject: "bob", Reason: "alert", For: api.Seconds(c.length)}
				return unrecordedKill(t.Context(), x, req.Kill()).Lock.ID
			}

			first := lock()
			time.Sleep(time.Second)
			nodes.SetState("other", c.other)
			time.Sleep(c.after - time.Second)
			second := lock()

			time.Sleep(time.Hour)
			isStable := c.length > 0 || c.isRetry || lock() == second // a long outage adds only one lock
			if (second == first) != c.isRetry || !isStable {
				t.Errorf("%+v: %+v", c, x.Locks())
			}
		})
	}
}
