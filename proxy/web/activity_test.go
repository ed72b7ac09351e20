// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

func TestBurstsOfAResponseCountByTheirAverageRate(t *testing.T) {
	for pause, want := range map[time.Duration]bool{20 * time.Second: true, 8 * time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			activity := &session.Activity{Now: func() session.Instant { return 1 }}
			m := meter{activity: activity, client: true}
			note := m.download(&http.Response{ContentLength: -1})
			for range 10 {
				time.Sleep(pause)
				note(64 << 10)
				note(64 << 10)
			}

			if got := activity.LastUse() != 0; got != want {
				t.Errorf("128 KiB every %v: activity is %t", pause, got)
			}
		})
	}
}
