// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"os/exec"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// make test runs these tests first, so that no build competes with a deadline.

func TestBuildPrograms(t *testing.T) {
	if out, err := exec.Command(Binary(t), "version").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestBuildNPMPackages(t *testing.T) {
	kit.SkipIfShort(t, "downloads npm packages")
	peers.InstallNPM(t, kit.Source(t, "test/kit/oidc"))
}

func TestBuildNPMPackagesOfLongTests(t *testing.T) {
	kit.SkipIfShort(t, "downloads npm packages")
	kit.Need(t, kit.Kernel) // only tests with agents use them

	for _, dir := range []string{"test/kit/oidc", "test/kit/peers/vite", "test/clients/programs"} {
		peers.InstallNPM(t, kit.Source(t, dir))
	}
}
