// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

func TestHelpersRefuseToChangeTheHost(t *testing.T) {
	const helperVar = "CURFEW_TEST_HELPER"
	helpers := map[string]func(){
		"SiteIP":    func() { SiteIP(t) },
		"Start":     func() { Start(t, Config{Program: "false"}) },
		"Launch":    func() { (&Agent{Program: "false"}).Launch(t) },
		"Connector": func() { (&Connector{Program: "/bin/false"}).Start(t) },
		"NewLine":   func() { netfault.NewLine(t, 0) },
		"Lengthen":  func() { kit.Check(t, LongLine(0).Lengthen(t, "lo")) },
	}
	if helper := helpers[os.Getenv(helperVar)]; helper != nil {
		helper()
		return
	}
	kit.Need(t, kit.Kernel)

	for name := range helpers {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{helperVar + "=" + name, "PATH=" + os.Getenv("PATH")}
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET} // in case the helper goes ahead

		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "this would change the host") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
