// SPDX-License-Identifier: Apache-2.0

package balancer

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The file of the guide runs with its addresses moved to loopback, and with one node.
func TestFileOfTheGuide(t *testing.T) {
	t.Parallel()
	guide := kit.Must(os.ReadFile("../../../docs/guides/production.md"))(t)
	_, config, _ := strings.Cut(string(guide), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	config = "global\n maxconn 200\n" + strings.ReplaceAll(config, "10.0.0.", "127.0.1.")
	kit.WriteFile(t, file, config)
	a := harness.Start(t, harness.Config{Gateway: "127.0.1.11:8443", Extra: "trusted_proxies: [127.0.0.1]",
		Services: service("echo", "127.0.1.11:5432", peers.StartEcho(t), office)})
	_, creds := a.CreateSession(t, "alice", time.Hour)
	lb := peers.Start(t, exec.Command(peers.Find(t, "haproxy", "/usr/sbin/haproxy"), "-db", "-f", file))
	harness.WaitText(t, "db/node2 is DOWN", lb.Output)
	harness.WaitText(t, "db/node3 is DOWN", lb.Output)
	mustConnect(t, officeIP, "127.0.1.5:8443", creds)
	c := mustConnect(t, officeIP, "127.0.1.5:5432", creds)

	a.MustCurfew(t, "drain")
	harness.WaitText(t, "db/node1 is DOWN", lb.Output)
	if err := probe.Echo(c); err != nil {
		t.Error(err)
	}
	a.MustCurfew(t, "drain", "--undo")
	harness.WaitText(t, "db/node1 is UP", lb.Output)
}
