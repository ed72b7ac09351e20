// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"os"
	"strings"
	"testing"
)

func TestNewerSettingsAreRefused(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if _, err := w.WriteString(`{"config": [], "version": 2}`); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(r); err == nil || !strings.Contains(err.Error(), "newer Curfew") {
		t.Errorf("got %v", err)
	}
}
