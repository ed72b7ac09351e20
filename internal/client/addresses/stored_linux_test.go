// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"archive/zip"
	"io/fs"
	"os"
	"testing"
)

// The sample belongs to test/rules/compat, which cannot import this package.
func TestStoredAddressesOpenWhole(t *testing.T) {
	f := newFakeSystem(t, "")
	sample, err := zip.OpenReader("../../../test/rules/compat/testdata/3a7f41c.zip")
	f.must(err)
	defer sample.Close()

	etc, _ := fs.Sub(sample, "addresses") // the path is valid
	f.must(os.Remove(f.path(hostsPath)))
	f.must(os.CopyFS(f.path("/etc"), etc))
	installed := f.read(statePath) + f.read(hostsPath)

	state, err := f.State()
	f.must(err)
	f.must(f.Apply(alice, state.Installations[0].Plan))
	if again := f.read(statePath) + f.read(hostsPath); again != installed {
		t.Errorf("the same plan installs\n%s\nand has installed\n%s", again, installed)
	}

	f.must(f.Apply(alice, Plan{}))
	if hosts := f.read(hostsPath); hosts != "127.0.0.1 localhost\n" || f.HasLeftovers() {
		t.Errorf("the removal is incomplete; the hosts file is %q", hosts)
	}
}
