// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// make test runs the tests named TestBuild first, so that no build competes with a deadline.

func TestBuildPrograms(t *testing.T) {
	if out, err := exec.Command(Binary(t), "version").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestBuildNPMPackages(t *testing.T) {
	kit.SkipIfShort(t, "downloads npm packages")
	for _, dir := range []string{"kit/oidc", "kit/peers/vite", "clients/programs"} {
		peers.InstallNPM(t, filepath.Join("../..", dir))
	}
}
