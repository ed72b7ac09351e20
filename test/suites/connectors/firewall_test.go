// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// installAndTry runs the package's script with an empty /etc, loads the rules from its input, and prints the users that
// reach the server. systemd names the connector's user after its unit.
const installAndTry = `
for dir in /etc /run /var/log; do mount -t tmpfs -o mode=0755 tmpfs $dir; done
printf 'root:x:0:0::/:\nother:x:1000:1000::/:\n' >/etc/passwd
printf 'root:x:0:\nother:x:1000:\n' >/etc/group
sh "$0" configure >&2
"$1" -f -
for user in root curfew curfew-connector other; do
	if setpriv --reuid $user bash -c ': </dev/tcp/127.0.0.1/5432'; then echo $user; fi
done
`

func TestFirewallRulesOfTheGuideAdmitTheConnector(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Mounts)
	nft := peers.Find(t, "nft")
	host := harness.NewNetwork(t, 1).Hosts[0]

	server := kit.Must(host.Listen("127.0.0.1:5432"))(t)
	peers.Serve(t, server, peers.Echo)

	var admitted, problems strings.Builder
	cmd := exec.Command("unshare", "--mount", "sh", "-ec", installAndTry,
		kit.Source(t, "packaging/scripts/postinstall.sh"), nft)
	cmd.Stdin = strings.NewReader(kit.ManualBlocks(t, "docs/guides/production.md", "Block direct access", "nft")[0])
	cmd.Stdout = &admitted
	cmd.Stderr = &problems

	if err := host.Do(cmd.Run); err != nil || admitted.String() != "root\ncurfew\ncurfew-connector\n" {
		t.Errorf("the rules admit %q: %v\n%s", &admitted, err, &problems)
	}
}
