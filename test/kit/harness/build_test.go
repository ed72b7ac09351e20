// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestBuildPrograms(t *testing.T) {
	if out, err := exec.Command(Binary(t), "version").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// go test decides by this log whether a cached result still holds.
func TestCacheKnowsTheSourcesOfThePrograms(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	suite := exec.Command(os.Args[0], "-test.run=^TestBuildPrograms$", "-test.testlogfile="+path)
	if out, err := suite.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	log := kit.Must(os.ReadFile(path))(t)

	dirs, err := goCommand("list", "-deps", "-f", "{{if and .Module .Module.Main}}{{.Dir}}{{end}}")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("found no packages: %v", err)
	}
	for dir := range strings.Lines(string(dirs)) {
		if !strings.Contains(string(log), "open "+dir) {
			t.Errorf("go test would miss a change in %s", dir)
		}
	}
}

// test.sh also runs this by itself, for tests that have no way out of their user namespace.
func TestBuildNPMPackages(t *testing.T) {
	kit.Extra(t)
	kit.SkipIfShort(t, "downloads npm packages")
	peers.InstallNPM(t, kit.Source(t, "test/kit/oidc"))
}

// make test-long runs this first, so that no build competes with a deadline.
func TestBuildNPMPackagesOfLongTests(t *testing.T) {
	kit.Long(t)
	kit.SkipIfShort(t, "downloads npm packages")
	kit.Need(t, kit.Kernel) // only tests with agents use them

	for _, dir := range []string{"test/kit/oidc", "test/kit/peers/vite", "test/kit/peers/react", "test/suites/clients/programs"} {
		peers.InstallNPM(t, kit.Source(t, dir))
	}
}
