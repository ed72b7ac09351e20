// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A sign-in is noticed within seconds, also if it happened before the wait began.
func TestWaitEndsAtASignIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := OpenStore(t.TempDir(), Address{})
		began, seen := time.Now(), s.observe()
		if !seen.wait(t.Context(), time.Hour) || time.Since(began) != time.Hour {
			t.Errorf("waited %v for nothing to happen", time.Since(began))
		}
		if err := s.write(CertFile, []byte("new")); err != nil {
			t.Fatal(err)
		}
		began = time.Now()
		if !seen.wait(t.Context(), time.Hour) || time.Since(began) != storePoll {
			t.Errorf("waited %v after a sign-in", time.Since(began))
		}

		began = time.Now()
		seen = s.observe()
		if err := s.writeJSON(sessionFile, api.Session{ID: session.ID{1}}); err != nil {
			t.Fatal(err)
		}
		if !seen.wait(t.Context(), time.Hour) || time.Since(began) != storePoll {
			t.Errorf("waited %v after an extension", time.Since(began))
		}
	})
}
