// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

func TestLockdownIsNamedAsTheCause(t *testing.T) {
	defer func(path string) { lockdownFile = path }(lockdownFile)
	lockdownFile = filepath.Join(t.TempDir(), "lockdown")

	for modes, want := range map[string]bool{
		"none integrity [confidentiality]": true, "none [integrity] confidentiality": false,
	} {
		if err := os.WriteFile(lockdownFile, []byte(modes), 0o600); err != nil {
			t.Fatal(err)
		}

		err := hint("load programs", &ebpf.VerifierError{Cause: unix.EINVAL})
		item := newProbeItem("gate", "", err, "needs a newer kernel")
		if strings.Contains(err.Error(), hintLockdown) != want || (item.Hint == hintLockdown) != want {
			t.Errorf("%s: %v; %+v", modes, err, item)
		}
	}
}
