// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Root of a container has the user ID 0, but not the capabilities.
func TestMissingPrivilegeSkipsExceptInCI(t *testing.T) {
	Uncached(t)
	const childVar = "CURFEW_TEST_NEEDS"
	needs := map[string]func(){
		"mount a file system": func() { Need(t, Mounts) },
		"make a namespace":    func() { Need(t, Namespaces) },
		"destroy a socket":    func() { Need(t, SocketDestroy) },
		"act as another user": func() { Need(t, OtherUsers) },
		"use BPF programs":    NeedKernel,
	}
	if need := needs[os.Getenv(childVar)]; need != nil {
		need()
		t.Fatal("the test goes on")
	}

	command := []string{os.Args[0], "-test.v", "-test.run=" + t.Name()}
	if os.Geteuid() == 0 {
		command = append([]string{"setpriv", "--inh-caps=-all", "--bounding-set=-all"}, command...)
	}
	if _, err := exec.LookPath(command[0]); err != nil {
		Unavailable(t, err)
	}

	for operation := range needs {
		for ci, wantPass := range map[string]bool{"": true, "true": false} {
			child := exec.Command(command[0], command[1:]...)
			child.Env = []string{childVar + "=" + operation, "CI=" + ci, "PATH=" + os.Getenv("PATH")}

			out, err := child.CombinedOutput()
			if passed := err == nil; passed != wantPass || !strings.Contains(string(out), "cannot "+operation) {
				t.Errorf("%s with CI=%s: %v\n%s", operation, ci, err, out)
			}
		}
	}
}
