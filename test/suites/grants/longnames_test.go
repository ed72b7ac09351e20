// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Each program shows the whole command for a grant, or a short one that prints it. The grant and the services have
// the longest names that the configuration allows.
func TestProgramsShowAWholeCommand(t *testing.T) {
	t.Parallel()

	longest := func(name string) string { return name + strings.Repeat("x", 63-len(name)) }
	grant := longest("prod")
	protocols := []string{"postgres", "mysql", "redis", "ssh"}

	var services string
	for _, protocol := range protocols {
		services += fmt.Sprintf("  - {name: %s, protocol: %s, upstream: '127.0.0.1:1', allow: '%q in grants'}\n",
			longest(protocol), protocol, grant)
	}
	d := sso.Deploy(t, services, "", "grants: [{name: "+grant+", max: 1h, take: 'true'}]\n")

	for _, c := range []struct {
		name, address string
		fits          bool
	}{
		{"alice", "alexandra.featherstonehaugh@research.example.com", true},
		{"bob", strings.Repeat("b", 64) + "@" + strings.Repeat(strings.Repeat("d", 60)+".", 3) + "test", false},
	} {
		kit.Check(t, d.Provider.SetClaims(c.name, oidc.Claims{"email": c.address, "email_verified": true}))
		u := sso.SignedIn(t, d.Agent, c.name)

		want := fmt.Sprintf(": curfew grant %s %s --reason TEXT --agent %s", c.address, grant, d.Agent.Gateway)
		if !c.fits {
			mustContain(t, u.Curfew(t, "status").Stdout, want+"\n")
			want = ": curfew status"
		}

		prints(t, peers.Start(t, u.Command(t, "up", "--foreground")), "ADDRESS")
		ports := harness.Decode[struct{ Services map[string]string }](t, u.Curfew(t, "up", "-o", "json")).Services
		for _, protocol := range protocols {
			mustContain(t, refusalAtPort(t, u, protocol, ports[longest(protocol)]), want+"\n")
		}
		mustContain(t, refusalAtGateway(t, u, d.Agent, longest("postgres")), want+"\n")
	}
}

// refusalAtPort returns what the usual program of a protocol prints at a local port.
func refusalAtPort(t *testing.T, u *sso.User, protocol, address string) string {
	host, port, err := net.SplitHostPort(address)
	kit.Check(t, err)

	return outputOf(t, u, map[string][]string{
		"postgres": {"psql", "-Xw", "-h", host, "-p", port, "-c", "SELECT 1"},
		"mysql":    {"mariadb", "--no-defaults", "--ssl", "-h", host, "-P", port, "-e", "SELECT 1"},
		"redis":    {"redis-cli", "-h", host, "-p", port, "PING"},
		"ssh":      {"ssh", "-F", "none", "-oBatchMode=yes", "-p", port, host},
	}[protocol]...)
}

// refusalAtGateway returns what psql prints if it connects without the client.
func refusalAtGateway(t *testing.T, u *sso.User, agent *harness.Agent, service string) string {
	host, port, err := net.SplitHostPort(agent.Gateway)
	kit.Check(t, err)

	files := u.Credentials(t)
	return outputOf(t, u, "psql", "-Xw", "-c", "SELECT 1", fmt.Sprintf(
		"host=%s hostaddr=%s port=%s sslmode=require sslcert=%s sslkey=%s", service, host, port, files.Cert, files.Key))
}

func outputOf(t *testing.T, u *sso.User, command ...string) string {
	output := finalOutput(t, peers.Start(t, u.Exec(t, peers.Find(t, command[0]), command[1:]...)))
	return strings.ReplaceAll(output, "\r", "")
}
