// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

func TestOnlySomeWrongTokensAreDelayedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for r.counts.Of(EventLimited) == 0 {
			_, _ = r.Identify(t.Context(), pod, "wrong")
		}

		var waiting atomic.Int32
		var senders sync.WaitGroup
		for range 1000 {
			waiting.Add(1)
			senders.Go(func() {
				_, _ = r.Identify(t.Context(), pod, "wrong")
				waiting.Add(-1)
			})
			synctest.Wait()
		}
		if n := waiting.Load(); n != maxPaused {
			t.Errorf("%d requests hold their slots, want %d", n, maxPaused)
		}
		senders.Wait()
	})
}

func TestTheCacheDoesNotExtendAToken(t *testing.T) {
	for _, limit := range []string{"exp", "max_age", "reload"} {
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{key: jwt.NewKey(t, "k")}
			entry := Issuer{Name: "bot", Issuer: clusterIssuer, Audience: "curfew", MaxAge: time.Hour, Bearer: true,
				Subjects: []string{"system:serviceaccount:prod:*"}, JWKS: jwt.Set(c.key)}
			if limit == "max_age" {
				entry.MaxAge = 10 * time.Minute
			}
			r := newRig(t, entry)
			token := c.token(t, func(claims, _ map[string]any) {
				if limit != "exp" {
					claims["exp"] = time.Now().Add(time.Hour).Unix()
				}
			})

			time.Sleep(10*time.Minute - reuseTime/4)
			if _, err := r.Identify(t.Context(), pod, token); err != nil {
				t.Fatalf("%s: %v", limit, err)
			}

			if limit == "reload" {
				entry.Subjects = []string{"other"}
				use, err := r.Prepare([]Issuer{entry})
				if err != nil {
					t.Fatal(err)
				}
				use()
			}
			time.Sleep(reuseTime / 2)
			if _, err := r.Identify(t.Context(), pod, token); err == nil {
				t.Errorf("%s: the token is still accepted", limit)
			}
		})
	}
}
