// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestRootIsNeverToldToBecomeRoot(t *testing.T) {
	report := func(cause error) string {
		var out strings.Builder
		a := &App{Err: &out}
		a.Report(HintNeedsRoot(&fs.PathError{Op: "mkdir", Path: "/etc/curfew", Err: cause}, "choose another"))
		return out.String()
	}

	if out := report(fs.ErrPermission); strings.Contains(out, "sudo") == (os.Geteuid() == 0) {
		t.Errorf("user %d gets:\n%s", os.Geteuid(), out)
	}
	if out := report(syscall.EROFS); !strings.Contains(out, "hint: choose another") {
		t.Errorf("root would not help on a read-only file system:\n%s", out)
	}
}
