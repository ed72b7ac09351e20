// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"
	"net/netip"
	"testing"
	"time"
)

// An upgrade waits for the reviews of the old process to stop, and fails if that takes too long.
func TestStoppedReviewAsksNoMore(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		engine := usualEngine
		engine.Timeout = 10 * time.Second
		engine.Revalidate.Every = time.Hour
		r.reload(Rule{Allow: "true"}, engine)

		alice := r.signIn("alice")
		for i := range 3 * questionsAtOnce {
			c := r.authorize(alice)
			c.Source = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}), 1)
			_, err := r.Authorize(alice, c.Service, c.Source)
			r.must(err)
			r.must(r.register(c))
		}

		time.Sleep(time.Second)
		r.questions()
		r.answerWith(func() string {
			<-r.t.Context().Done()
			return engineDown
		})

		ctx, stop := context.WithTimeout(r.t.Context(), time.Second)
		defer stop()
		began := time.Now()
		r.ReviewAll(ctx)

		took := time.Since(began)
		if asked := len(r.questions()); took > engine.Timeout || asked != questionsAtOnce {
			r.t.Errorf("the review ends after %v and %d questions, want one timeout and %d", took, asked, questionsAtOnce)
		}
	})
}
