// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestManyCutsShareRequestsAndKeepTheirOwnProofs(t *testing.T) {
	const cuts = 3 * maxBatch
	const survivor = 200 // the cut whose upstream socket stays

	synctest.Test(t, func(t *testing.T) {
		relay := new(databaseRelay)
		term, _ := relay.start(t, false)
		term.Log = slog.New(slog.DiscardHandler)

		answer := make(chan struct{})
		requests := 0
		term.Destroy = func(_ context.Context, _ uint64, sockets []session.Socket) (list []bpf.Outcome, _ error) {
			<-answer
			requests++
			for _, s := range sockets {
				if s.Cookie == survivor {
					list = append(list, bpf.Survived)
				} else {
					list = append(list, bpf.Destroyed)
				}
			}
			return list, nil
		}

		var proofs []func(context.Context) (Outcome, error)
		for i := range uint64(cuts) { // no client socket is tagged, and neither is the first upstream socket
			conn := &session.Connection{ID: i, Relay: relay, Upstream: session.Socket{Cookie: i}}
			proofs = append(proofs, term.StartCut(conn, session.Refuse(session.ReasonPolicy, nil)))
		}

		synctest.Wait()
		if told := strings.Count(relay.history(), "goodbye"); told != cuts {
			t.Errorf("%d of %d clients are told while the privileged process hangs", told, cuts)
		}
		close(answer)

		for i, wait := range proofs {
			if out, err := wait(t.Context()); err != nil || out.Verified == (i == survivor) {
				t.Errorf("cut %d: verified: %t, %v", i, out.Verified, err)
			}
		}
		if requests > 4 {
			t.Errorf("%d requests", requests)
		}
	})
}
