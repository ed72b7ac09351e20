// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func init() {
	killLocal = func(target localTarget, req api.KillRequest) (api.KillResult, error) {
		return terminator.KillLocal(terminator.BreakGlass{Run: target.run, RunNamed: target.named, Instance: target.instance,
			NoteArgs: []string{cli.NoteVerb}}, req)
	}
	listLocal = func(target localTarget) (api.KernelMap, error) {
		return terminator.ListLocal(terminator.BreakGlass{Run: target.run, RunNamed: target.named, Instance: target.instance})
	}
}
