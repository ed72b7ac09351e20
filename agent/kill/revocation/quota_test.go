// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

var bot = api.Caller{Name: "machine/soar"}

// withFullQuota returns a killer at which the bot has locked user0, user1, and so on, until it had no room.
func withFullQuota(t *testing.T) *killer {
	k := newKiller(t)
	for i := range session.MaxLocks {
		l := session.Lock{ID: fmt.Sprint("lock", i), Name: fmt.Sprint("user", i),
			End: session.End{Reason: session.ReasonLocked, By: bot.Name, At: time.Now()}}
		k.Table.RestoreCutoff(l.Cutoffs(k.Table.Origin(), k.Clock.Boot())[0])
	}
	return k
}

func TestAFullQuotaStopsOnlyItsCaller(t *testing.T) {
	k := withFullQuota(t)
	if res := k.mustKill(t, api.KillRequest{Subject: "ffox", Lock: true}, frank); res.Lock == nil || !res.Verdict.Over {
		t.Errorf("an administrator got the lock %+v and the verdict %+v", res.Lock, *res.Verdict)
	}
	if got := k.Table.FullLockQuotas(); !slices.Equal(got, []string{bot.Name}) {
		t.Errorf("full quotas: got %q, want the bot's", got)
	}

	retry := kit.Must(k.Kill(t.Context(), api.KillRequest{Subject: "user7", Lock: true}, bot))(t)
	if retry.Lock == nil || retry.Lock.ID != "lock7" {
		t.Errorf("a retry returned %+v, want the first lock", retry.Lock)
	}

	kit.Must(k.Unlock(t.Context(), api.UnlockRequest{ID: "lock7"}, api.Caller{}))(t)
	if got := k.Table.FullLockQuotas(); len(got) > 0 {
		t.Errorf("after an unlock, the quotas of %q are full", got)
	}
	if res := kit.Must(k.Kill(t.Context(), api.KillRequest{Subject: "new", Lock: true}, bot))(t); res.Lock == nil {
		t.Errorf("after an unlock, the bot can't lock: %+v", *res.Verdict)
	}
}

func TestALockOverItsQuotaStillKills(t *testing.T) {
	for _, by := range []string{"subject", "group", "session"} {
		k := withFullQuota(t)
		bystanders := k.Table.Count()
		first := kit.Must(k.signIn(carl))(t)
		kit.Must(k.signIn(carl))(t)

		req := map[string]api.KillRequest{"subject": {Subject: carl.Email}, "group": {Group: "contractors"},
			"session": {Session: first.ID.String()}}[by]
		req.Lock = true
		res := kit.Must(k.Kill(t.Context(), req, bot))(t)

		if live := k.Table.Count(); len(res.Sessions) != 2 || live != bystanders {
			t.Errorf("by %s: %d sessions ended and %d are live, want 2 and %d", by, len(res.Sessions), live, bystanders)
		}
		if res.Lock != nil || res.Verdict.Over || !res.Verdict.Has(api.ProblemNotLocked) {
			t.Errorf("by %s: got the lock %+v and the verdict %+v, want %s", by, res.Lock, *res.Verdict, api.ProblemNotLocked)
		}
	}
}
