// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// Somebody sends tokens of unknown keys, and so uses up the fetches, just when the issuer has a new key. A token that waits is checked after the next
// fetch. All that wait share this fetch, and their number is limited.
func TestWaitForKeys(t *testing.T) {
	old, fresh := jwt.NewKey(t, "old"), jwt.NewKey(t, "fresh")
	synctest.Test(t, func(t *testing.T) {
		var key atomic.Pointer[jwt.Key]
		var fetches atomic.Int64
		key.Store(old)
		serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fetches.Add(1); jwt.Serve(key.Load())(w, r) })
		keys := NewKeySet("http://issuer.example/keys", &http.Client{Transport: jwt.Transport{Handler: serve}}, time.Now)
		sign := func(k *jwt.Key, kid string) string {
			return k.Sign(t, map[string]any{"alg": "ES256", "kid": kid}, `{"sub":"alice"}`)
		}
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		all.Go(func() { // the sender of bad tokens never stops
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = keys.VerifySignature(ctx, sign(old, fmt.Sprint("unknown", i)))
				time.Sleep(100 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		key.Store(fresh)
		good, before, began := sign(fresh, "fresh"), fetches.Load(), time.Now()
		if _, err := keys.VerifySignature(ctx, good); !errors.Is(err, ErrTooManyFetches) || !errors.Is(err, ErrNoKeys) {
			t.Fatalf("without waiting: %v", err)
		}
		var accepted, refused atomic.Int64
		for range 2 * maxWaiting {
			all.Go(func() {
				switch _, err := keys.verify(ctx, good, true); {
				case err == nil:
					accepted.Add(1)
				case errors.Is(err, ErrTooManyFetches):
					refused.Add(1)
				default:
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if refused.Load() != maxWaiting {
			t.Errorf("%d are refused because too many wait", refused.Load())
		}
		time.Sleep(keyFetchInterval)
		synctest.Wait()
		if n := fetches.Load() - before; accepted.Load() != maxWaiting || n != 1 {
			t.Errorf("%d accepted after %v, with %d fetches", accepted.Load(), time.Since(began), n)
		}
		if _, err := keys.verify(ctx, sign(old, "old"), true); !errors.Is(err, ErrSignature) {
			t.Errorf("a token of the removed key: %v", err)
		}
		stop()
		all.Wait()
		if n := keys.waiting.Load(); n != 0 {
			t.Errorf("%d still wait", n)
		}
	})
}
