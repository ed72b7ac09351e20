// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestNoticesComeOnceHoweverLongProgramsRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		user := newRunningUp("")
		n := newNotices(OpenStore(t.TempDir(), addressOf("a")), user)
		retry := func(what string, err error, want int) {
			t.Helper()
			user.saw = &lines{}
			for range 10 {
				n.report("db", err)
				n.report("cache", err)
				time.Sleep(time.Hour)
			}
			if told := strings.Count(user.saw.String(), "\n"); told != want {
				t.Errorf("%s: %d notifications, want %d", what, told, want)
			}
		}
		ended := func() error {
			return Ended(api.Session{ID: session.NewID(), Ended: &session.End{Reason: session.ReasonAbsolute}})
		}

		retry("before the first sign-in", n.store.notSignedIn(), 1)
		monday := ended()
		retry("the first night", monday, 1)
		retry("the next night, with the same text", ended(), 1)
		retry("a late tunnel of the first session", monday, 0)

		offline := unreachable(addressOf("a"), errors.New("no route"))
		retry("on a train", offline, 1)
		n.agentIsBack()
		retry("on the next train", offline, 1)
		n.report("other", nil)
		retry("while only another service works", offline, 0)
		n.report("db", nil)
		retry("after the service has worked", offline, 1)
	})
}
