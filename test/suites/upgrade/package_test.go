// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// runPostinstall runs the package's script on an empty /etc and /run. Its systemctl has a running agent, and reports a
// restart. Its curfew is the real one, except that an upgrade asks for a restart.
const runPostinstall = `
for dir in /etc /run; do mount -t tmpfs -o mode=0755 tmpfs $dir; done
mkdir -p /etc/curfew /run/systemd/system /run/bin
for user in root:x:0:0 curfew:x:900:900 curfew-connector:x:901:901; do echo $user::/: >>/etc/passwd; done
for file in curfew other; do
	echo "services: [{name: db, upstream: '127.0.0.1:7', allow: 'true'}]" >/etc/curfew/$file.yaml
	chmod 0644 /etc/curfew/$file.yaml
done
[ -z "$BROKEN" ] || echo "no_such_key: 1" >>/etc/curfew/$BROKEN.yaml

cat >/run/bin/systemctl <<END
#!/bin/sh
case "\$*" in
show*) echo "ExecStart={ path=curfew ; argv[]=curfew agent --config /etc/curfew/$USED.yaml ; ignore_errors=no }" ;;
"restart curfew") echo RESTARTED ;;
*curfew-connector) exit 3 ;;
esac
END
printf '#!/bin/sh\n[ "$1" != upgrade ] || exit 5\nexec %s "$@"\n' "$1" >/run/bin/curfew
chmod +x /run/bin/*
PATH=/run/bin:$PATH sh "$0" configure
`

func TestPackageNeverRestartsIntoARefusedFile(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "needs root, for mounts")
	kit.Need(t, kit.Mounts)
	for name, tt := range map[string]struct {
		env      string
		restarts bool
	}{
		"a valid file":             {"USED=curfew BROKEN=", true},
		"a refused file":           {"USED=curfew BROKEN=curfew", false},
		"the file of a drop-in":    {"USED=other BROKEN=other", false},
		"with CURFEW_SKIP_UPGRADE": {"USED=curfew BROKEN=curfew CURFEW_SKIP_UPGRADE=1", false},
	} {
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "sh", "-ec", runPostinstall,
			kit.Source(t, "packaging/scripts/postinstall.sh"), harness.Binary(t))
		cmd.Env = append(strings.Fields(tt.env), "PATH=/usr/sbin:/usr/bin:/sbin:/bin")
		out, err := cmd.CombinedOutput()

		restarted := strings.Contains(string(out), "RESTARTED")
		showsError := strings.Contains(string(out), "no_such_key: unknown key")
		if err != nil || restarted != tt.restarts || showsError == tt.restarts {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
