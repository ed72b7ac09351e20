// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// killCutsExec expects a shell in a service to end with a kill, whose report must name the cluster.
func (l *laptop) killCutsExec(site *harness.Agent, service string) {
	l.t.Helper()
	shell := openShell(l, "curfew connect "+service+" -- ")

	result, _ := site.KillJSON(l.t, l.session.ID.String())
	if code := shell.exitCode(); code != 4 || strings.Join(result.Kubernetes, " ") != "kube" {
		l.t.Errorf("exec has ended with %d, and the report names %q", code, result.Kubernetes)
	}
}

func testConnector(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t, "protocol: http", "protocol: http\n    connectors: {}"), harness.OwnCluster(t))
	(&harness.Connector{Token: site.ConnectorToken(t, "east"), Allow: []string{c.address}}).Start(t)
	site.WaitConnector(t, "east")
	l := newLaptop(t, site)

	if got := l.whoami("kube.east").Username; got != alice {
		t.Errorf("alice is %s", got)
	}
	l.succeeds("head -c 5000000 /dev/urandom >sent && " +
		"curfew connect kube.east -- kubectl exec -i shell -- cat <sent >received && cmp sent received")
	if printed := site.Curfew(t, "doctor").Stdout; !strings.Contains(printed, "the token works") {
		t.Errorf("doctor:\n%s", printed)
	}

	l.killCutsExec(site, "kube.east")
}

// testNodeWithoutProvider serves the cluster at a member that learns the provider's name from the gateway. Its rule
// reads requests, which the gateway must compile, too.
func testNodeWithoutProvider(t *testing.T, c *cluster) {
	site := newSite(t, "  - {name: other, upstream: '127.0.0.1:1', allow: 'true'}\n", harness.OwnCluster(t))
	token := strings.TrimSpace(site.MustCurfew(t, "cluster", "token").Stdout)
	service := c.service(t, "identity.groups", `identity.groups && request.method != "DELETE"`)
	harness.Start(t, harness.Config{Gateway: harness.SiteAddress(t), Args: []string{"--join", token},
		Extra: harness.OwnCluster(t), Services: service})

	l := newLaptop(t, site)
	kit.Eventually(t, "the gateway lists the service", func() bool { return l.Curfew(t, "status", "kube").Code == 0 })
	if got := l.whoami("kube").Username; got != alice {
		t.Errorf("alice is %s", got)
	}
	l.fails(connect+"kubectl delete pod none", "for this request, policy does not allow you")
	site.MustCurfew(t, "explain", "kube", "--subject", "alice@example.com", "--request", "GET /api")

	l.killCutsExec(site, "kube")
}
