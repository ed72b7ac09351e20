// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// privateMountsVar is set in a program that has a mount namespace of its own.
const privateMountsVar = "CURFEW_TEST_PRIVATE_MOUNTS"

func TestMain(m *testing.M) {
	kit.NeedKernel()
	if os.Getenv(privateMountsVar) == "" {
		fmt.Fprintln(os.Stderr, "run in a mount namespace:", execWithPrivateMounts())
		os.Exit(1)
	}
	harness.Main(m)
}

// execWithPrivateMounts runs this program again in a new mount namespace, so that even an interrupted run leaves no
// mount. It returns only after an error.
func execWithPrivateMounts() error {
	runtime.LockOSThread() // only this thread enters the namespace
	if err := syscall.Unshare(syscall.CLONE_NEWNS); err != nil {
		return err
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SLAVE, ""); err != nil {
		return err
	}
	return syscall.Exec("/proc/self/exe", os.Args, append(os.Environ(), privateMountsVar+"=1"))
}
