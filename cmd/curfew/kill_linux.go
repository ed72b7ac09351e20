// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/terminator"
)

func init() {
	killLocal = func(target localTarget, req api.KillRequest) (api.KillResult, error) {
		return terminator.KillLocal(terminator.BreakGlass{Run: target.run, RunNamed: target.named, Instance: target.instance,
			NoteArgs: []string{noteVerb}}, req)
	}
}
