// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/trail/configaudit"
)

// WasInUse returns a config.Hooks.WasInUse, with which a check accepts the same rules as the start of an agent.
func WasInUse() func(state string, part *config.Config) bool { return configaudit.WasInUse() }

// loopholeProblems reports the unsafe rules that the agent started with. A reload that succeeds has none.
func (p *proxyProcess) loopholeProblems() (list []api.Problem) {
	for _, text := range p.config.Load().Loopholes {
		list = append(list, api.Problem{About: api.AboutConfiguration, Text: text,
			Hint: "`curfew config check` shows a safe rule; fix the file, then run: curfew reload"})
	}
	return list
}
