// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// On a hardened host, root's new directories are closed to others. The proxy's user must still reach its files.
func TestAgentStartsWithAStrictUmask(t *testing.T) {
	t.Parallel()

	address := unusedAddress(t)
	issuer := harness.NewIssuer(t)
	agent := harness.Start(t, harness.Config{
		Services: service("echo", address, peers.StartEcho(t), ""),
		Extra:    issuer.YAML(),
		Wrapper:  []string{"sh", "-c", `umask 077 && exec "$@"`, "sh"},
	})

	laptop := agent.NewLaptop(t)
	laptop.SignInWithToken(t, agent.Gateway, issuer.Token(t, "job", nil))
	conn := mustConnect(t, address, laptop.Credentials(t))

	agent.MustCurfew(t, "kill", "--subject", "job")
	probe.MustEnd(t, conn)
}
