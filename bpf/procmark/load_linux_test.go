// SPDX-License-Identifier: Apache-2.0

package procmark

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// "curfew kill --local" takes os.ErrNotExist to mean that no process has a mark.
func TestMissingPinsAreNoProofThatNothingIsMarked(t *testing.T) {
	kit.Need(t, kit.BPF)
	dir := t.TempDir()
	if _, err := openPins(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without pins: %v", err)
	}

	kit.WriteFile(t, filepath.Join(dir, "list"), "")
	if _, err := openPins(dir); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("with only some of the pins: %v", err)
	}
}
