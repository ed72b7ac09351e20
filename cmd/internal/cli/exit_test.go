// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

func TestRootIsNeverToldToBecomeRoot(t *testing.T) {
	var out strings.Builder
	a := &App{Err: &out}
	a.Report(Hint(&fs.PathError{Op: "mkdir", Path: "/etc/curfew", Err: fs.ErrPermission}, "use sudo"))

	if strings.Contains(out.String(), "hint: use sudo") == (os.Geteuid() == 0) {
		t.Errorf("user %d gets:\n%s", os.Geteuid(), &out)
	}
}
