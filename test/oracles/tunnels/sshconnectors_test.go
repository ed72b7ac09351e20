// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// Both hosts trust the same authority, and have sshd at the same address.
func TestSSHCertificateForOneConnectorOpensNoOther(t *testing.T) {
	t.Parallel()
	rule := newAccountServer(t, "ssh")
	site := newSite(t, strings.Replace(rule.service(), "protocol:", "connectors: {}, protocol:", 1), harness.OwnCluster(t))
	earlier := t.TempDir() + "/earlier" // the key that the servers trusted before
	kit.Check(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", earlier).Run())

	var last *harness.Connector
	for _, name := range []string{"web1", "web2"} {
		host := netfault.NewLine(t, 0).Far
		kit.Check(t, host.Do(func() error {
			(&accountServer{name: "ssh." + name, addr: rule.addr, dir: t.TempDir()}).start(t, site, earlier+".pub")
			return nil
		}))
		last = (&harness.Connector{Token: site.ConnectorToken(t, name), Allow: []string{rule.addr}, Host: host}).Start(t)
		site.WaitConnector(t, name)
	}
	s := &accountSite{laptop: newLaptop(t, site, nil)}
	settings := []byte("StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nBatchMode yes\n")
	kit.Check(t, os.WriteFile(s.Home+"/plain", settings, 0o600))
	kit.Check(t, os.WriteFile(s.Home+"/config", settings, 0o600))
	s.addSSHConfig()
	s.expect(s.sh("ssh -F config root@ssh.web1 true && ssh -F config root@ssh.web2 echo hello"), 0, "hello")
	const withFirst = "cp curfew/*/key.pem* curfew/*/ssh/ssh.web1-cert.pub . && ssh -F plain -oIdentitiesOnly=yes " +
		"-i key.pem -oCertificateFile=ssh.web1-cert.pub -oProxyCommand='curfew connect --stdio %h' "
	s.expect(s.sh(withFirst+"root@ssh.web1 echo hello"), 0, "hello")
	s.expect(s.sh(withFirst+"root@ssh.web2 true"), 255, denied)

	kit.Check(t, last.Cmd.Process.Kill())
	<-last.Exited()
	s.expect(s.sh("ssh -F config root@ssh.web2 true"), 255, "the connector for ssh.web2 is unreachable")
}
