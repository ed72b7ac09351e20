// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOnlyAConnectionWithoutRequestsTimesOut(t *testing.T) {
	for name, tc := range map[string]struct {
		last  http.ConnState
		after time.Duration
		want  session.Reason
	}{
		"idle":           {http.StateIdle, idleTimeout, session.ReasonKeepAlive},
		"closed earlier": {http.StateIdle, idleTimeout - 1, ""},
		"a long request": {http.StateActive, time.Hour, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &conn{server: new(Server)}
			c.changed(http.StateIdle)
			c.changed(tc.last)
			time.Sleep(tc.after)

			if got := c.ownReason(); got != tc.want {
				t.Errorf("%s: %q, want %q", name, got, tc.want)
			}
		})
	}
}
