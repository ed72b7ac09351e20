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
		other         roster.State // from then on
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
			time.Sleep(c.after)
			nodes.SetState("other", c.other)
			second := lock()
			if (second == first) != c.isRetry || lock() != second {
				t.Errorf("%+v: %+v", c, x.Locks())
			}
		})
	}
}
