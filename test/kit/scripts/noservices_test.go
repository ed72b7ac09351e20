// SPDX-License-Identifier: Apache-2.0

package scripts

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The machine has one enabled service. The installation enables another in three ways, and masks a third.
const machineAndInstallation = `
cd "$DPKG_ROOT"
mkdir -p usr/sbin etc/rc2.d etc/systemd/system/multi-user.target.wants
enable() {
	ln -s "/lib/$1.service" etc/systemd/system/multi-user.target.wants/
	ln -s "/lib/$1.service" "etc/systemd/system/$1-alias.service"
	ln -s "../init.d/$1" "etc/rc2.d/S01$1"
}
export -f enable
enable own
bash -c "$SCRIPT" no-services.sh bash -c '
	usr/sbin/policy-rc.d; echo "policy $?"
	enable brought
	ln -s /dev/null etc/systemd/system/masked.service
	exit $STATUS'
echo "status $?"
find . ! -type d -printf '%f\n' | LC_ALL=C sort
`

func TestSetupLeavesNoServiceEnabled(t *testing.T) {
	script, err := os.ReadFile("no-services.sh") // so that the test cache notices a change
	kit.Check(t, err)
	for _, status := range []string{"0", "100"} {
		cmd := exec.Command("bash", "-c", machineAndInstallation)
		cmd.Env = append(os.Environ(), "DPKG_ROOT="+t.TempDir(), "SCRIPT="+string(script), "STATUS="+status)
		out, err := cmd.Output()
		want := "policy 101 status " + status + " K01brought S01own masked.service own-alias.service own.service"
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
			t.Errorf("%v\n got: %s\nwant: %s", err, got, want)
		}
	}
}

// install runs a shell command as the installation on the machine in root, and returns its output.
func install(t *testing.T, root, command string) string {
	t.Helper()

	script := kit.Must(os.ReadFile("no-services.sh"))(t)
	cmd := exec.Command("bash", "-c", string(script), "no-services.sh", "bash", "-c", command)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "DPKG_ROOT="+root)

	out, _ := cmd.Output() // an interrupted script fails
	return strings.TrimSpace(string(out))
}

func newMachine(t *testing.T) (root, policy string) {
	root = t.TempDir()
	policy = filepath.Join(root, "usr/sbin/policy-rc.d")
	kit.Check(t, os.MkdirAll(filepath.Dir(policy), 0o755))
	return root, policy
}

const askPolicy = `usr/sbin/policy-rc.d; echo $?`

func TestInterruptedSetupLetsServicesStart(t *testing.T) {
	for _, signal := range []string{"INT", "TERM", "KILL"} {
		t.Run(signal, func(t *testing.T) {
			root, policy := newMachine(t)

			// The pause gives the script time to remove the policy too early.
			if got := install(t, root, "kill -"+signal+" $PPID; sleep 0.2; "+askPolicy); got != "101" {
				t.Errorf("the rest of the installation got the answer %q", got)
			}

			err := exec.Command(policy).Run()
			if signal == "KILL" && err != nil {
				t.Errorf("the machine's services can't start: %v", err)
			}
			if signal != "KILL" && !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the policy is still there: %v", err)
			}

			if got := install(t, root, askPolicy); got != "101" {
				t.Errorf("the next installation got the answer %q", got)
			}
			if left := kit.Must(os.ReadDir(filepath.Dir(policy)))(t); len(left) > 0 {
				t.Errorf("the next installation left %v", left)
			}
		})
	}
}

func TestSetupKeepsTheAdministratorsPolicy(t *testing.T) {
	const own = "#!/bin/sh\nexit 104\n"
	root, policy := newMachine(t)
	kit.Check(t, os.WriteFile(policy, []byte(own), 0o755))

	install(t, root, "true")
	if got := kit.ReadFile(t, policy); got != own {
		t.Errorf("the policy is now %q", got)
	}
}
