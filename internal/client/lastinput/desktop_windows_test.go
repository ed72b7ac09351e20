// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"testing"
	"time"

	"golang.org/x/sys/windows"

	"github.com/curfew-proxy/curfew/test/kit"
)

// test/kit/scripts/laptop.sh runs this test.
func TestWindowsFollowsInput(t *testing.T) {
	t.Setenv("SSH_CONNECTION", "")
	age := func() time.Duration {
		reading, err := AtDesktop(t.Context())
		if err != nil || reading.Source != "Windows" {
			t.Fatalf("got %v, %v", reading, err)
		}
		return reading.Age
	}
	kit.Eventually(t, "the age grows", func() bool { return age() > 300*time.Millisecond })

	const move = 1
	const tick = 50 * time.Millisecond // more than a step of the tick count
	before := time.Now()
	_, _, _ = windows.NewLazySystemDLL("user32.dll").NewProc("mouse_event").Call(move, 1, 1, 0, 0) // has no result
	kit.Eventually(t, "the input counts", func() bool { return age() <= time.Since(before)+tick })
}
