// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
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

// An agent that cannot read the note of a local kill refuses everybody.
func TestLocalKillWithAStrictUmaskLocksNobodyElseOut(t *testing.T) {
	t.Parallel()

	r := newRig(t, "")
	_, alice := r.CreateSession(t, "alice", time.Hour)
	_, bob := r.CreateSession(t, "bob", time.Hour)
	conn := mustConnect(t, r.addr, alice)

	operator := r.Operator()
	kill := operator.Exec(t, "sh", "-c", `umask 077 && curfew kill --local --run "$0" --subject alice`, r.RunDir())
	if res := operator.Run(t, kill); res.Code != 0 {
		t.Fatalf("kill --local: %+v", res)
	}

	probe.MustEnd(t, conn)
	mustRefuse(t, r.addr, alice)
	mustConnect(t, r.addr, bob)
}
