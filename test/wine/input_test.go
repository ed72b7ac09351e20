// SPDX-License-Identifier: Apache-2.0

//go:build wine

package wine

import "testing"

// The Windows program can tell when somebody last used the computer.
func TestLastInput(t *testing.T) {
	const unitTests = `C:\lastinput.test.exe`
	d := newDesktop(t)
	d.build(t, unitTests, "../../cmd/internal/laptop/lastinput", "test", "-c")
	d.expect(t, 0, "--- PASS: TestWindowsFollowsInput", unitTests, "-test.v")
}
