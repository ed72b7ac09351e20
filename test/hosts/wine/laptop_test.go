// SPDX-License-Identifier: Apache-2.0

//go:build wine

package wine

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The tests that the GitHub workflow runs on Windows pass under Wine. Those that need ssh are skipped.
func TestLaptopTests(t *testing.T) {
	d := newDesktop(t)
	forWindows := append(os.Environ(), "GOOS=windows")

	// The tests stay in Wine's network, from which go can download no module.
	download := exec.Command("go", "list", "-deps", "-test", "../../../cmd/...", "../../../internal/client/...")
	download.Env = forWindows
	download.Stderr = t.Output()
	kit.Check(t, kit.Outside(download.Run))

	wine := "env -i '" + strings.Join(d.command(t.Context(), "wine").Env, "' '") + "' wine"
	tests := exec.CommandContext(t.Context(), "../../kit/scripts/laptop.sh",
		"-v", "-p=1", "-exec", wine, "-tags=wine", "-ldflags=-checklinkname=0") // see kit/wine_windows.go
	tests.Env = forWindows

	out, err := tests.CombinedOutput()
	t.Logf("%s", out)
	kit.Check(t, err)

	for _, name := range []string{"TestWindowsFollowsInput", "TestMatchExecLeavesThePipeToSSH"} {
		if !strings.Contains(string(out), "--- PASS: "+name) {
			t.Errorf("%s has not run", name)
		}
	}
}
