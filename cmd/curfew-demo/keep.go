// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// endAll ends the streams of the last step, so that the next round counts only its own.
func (p *player) endAll(ctx context.Context) error {
	_, err := p.control.Kill(ctx, api.KillRequest{All: true, Reason: "end of the round"})
	p.upstream.take()
	return api.ExceptVerdict(err) // without the kernel, no kill is proven
}

// keep leaves everything running and prints commands to try.
func (p *player) keep(ctx context.Context) {
	p.say("Everything keeps running until you press Ctrl-C. In another terminal, as the same user:\n")
	p.say("  export CURFEW_SOCKET=%s", shell.Quote(p.path("run/control.sock")))
	// An earlier demo can have had the same address, with another key.
	p.say("  curfew login %s --forget --accept-new      # username: alice", shell.Quote(p.gateway))
	p.say("  curfew connect stream -- bash -c 'cat </dev/tcp/{host}/{port}'")
	p.say("  curfew sessions; curfew connections; curfew events --follow")
	p.say("  curfew kill --subject alice --reason \"why not\"")
	if p.mode.inKernel() {
		p.say("  curfew kill --local --all --run %s", shell.Quote(p.path("run")))
	}
	p.say("\nThe agent's log: %s", p.path("agent.log"))
	<-ctx.Done()
}
