// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// signsOfAnAgent are the paths that exist on a host with an agent, also if that is stopped.
var signsOfAnAgent = []string{cli.DefaultRun, cli.DefaultConfig}

// chooseAgent gives --agent its default, unless the command could be about this host.
func (a *app) chooseAgent(c *cobra.Command) error {
	flags := c.Flags()
	isAboutThisHost := c.Name() == "verify" || a.Given("local") == "true" || flags.Changed("socket")
	if isAboutThisHost || flags.Changed("agent") {
		return nil
	}

	host := a.defaultAgent()
	if host == "" {
		return nil
	}
	if os.Getenv(cli.AgentEnv) == "" {
		fmt.Fprintf(a.Err, "note: using the agent at %s, where you signed in\n", host)
	}
	return flags.Set("agent", host)
}

// defaultAgent returns $CURFEW_AGENT, or else the only cluster that the user knows. It returns "" if this host may have
// an agent of its own, because the user's session could then send a kill or a drain to the wrong cluster.
func (a *app) defaultAgent() string {
	if a.Socket != cli.DefaultSocket {
		return ""
	}
	for _, path := range signsOfAnAgent {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return ""
		}
	}

	if host := os.Getenv(cli.AgentEnv); host != "" {
		return host
	}
	home, err := client.Home()
	if err != nil {
		return ""
	}
	if only := client.OnlyCluster(home); !only.IsZero() {
		return only.String()
	}
	return ""
}
