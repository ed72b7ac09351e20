// SPDX-License-Identifier: Apache-2.0

package scripts

import (
	"os"
	"os/exec"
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
