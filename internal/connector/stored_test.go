// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"os"
	"testing"
)

// The sample belongs to test/rules/compat, which cannot import this package.
func TestStoredStateOpensWhole(t *testing.T) {
	sample, err := zip.OpenReader("../../test/rules/compat/testdata/8a8cc5f.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer sample.Close()

	dir := t.TempDir()
	files, _ := fs.Sub(sample, "estate/connector") // the path is valid
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	identity, err := openIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer identity.close()

	opened := identity.now.Load()
	if opened.claims.Name != "web1" || opened.claims.Labels["env"] != "prod" {
		t.Errorf("the certificate says %+v", opened.claims)
	}
	if again, _ := json.Marshal(opened); string(again) != string(identity.written) {
		t.Errorf("the state is\n%s\nand was\n%s", again, identity.written)
	}
}
