// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// signsOfAnAgent are the paths that exist on a host with an agent, also if that is stopped.
var signsOfAnAgent = []string{cli.DefaultRun, cli.DefaultConfig}

// followAgentEnv makes $CURFEW_AGENT the value of --agent, unless the command could be about this host.
func (a *app) followAgentEnv(c *cobra.Command) error {
	flags := c.Flags()
	isAboutThisHost := c.Name() == "verify" || a.Given("local") == "true" || flags.Changed("socket")

	if host := a.agentFromEnv(); host != "" && !isAboutThisHost && !flags.Changed("agent") {
		return flags.Set("agent", host)
	}
	return nil
}

// agentFromEnv returns $CURFEW_AGENT, or "" if this host may have an agent of its own. Users set the variable for their
// own sessions, so on such a host it could send a kill or a drain to the wrong cluster.
func (a *app) agentFromEnv() string {
	if a.Socket != cli.DefaultSocket {
		return ""
	}

	for _, path := range signsOfAnAgent {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return ""
		}
	}
	return os.Getenv(cli.AgentEnv)
}
