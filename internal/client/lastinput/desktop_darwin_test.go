// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The test makes no input, because a program needs the user's permission for that.
func TestMacTellsTheTimeSinceInput(t *testing.T) {
	t.Setenv("SSH_CONNECTION", "")
	age := func() time.Duration {
		reading, err := AtDesktop(t.Context())
		if err == errNoDesktop || err == errOtherUser {
			kit.Unavailable(t, err)
		}
		if err != nil || reading.Source != "macOS" {
			t.Fatalf("got %v, %v", reading, err)
		}
		return reading.Age
	}

	// A wrong unit would make the age grow much faster or slower than the clock.
	kit.Eventually(t, "the age grows with the clock", func() bool {
		began := time.Now()
		before := age()
		time.Sleep(200 * time.Millisecond)
		growth := age() - before

		return growth > 100*time.Millisecond && growth < 2*time.Since(began)
	})
}
