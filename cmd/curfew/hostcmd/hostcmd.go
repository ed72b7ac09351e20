// SPDX-License-Identifier: Apache-2.0

// Package hostcmd implements the commands that only work on the host of an agent or connector.
package hostcmd

import (
	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// app is one run of the program. Its methods newXCmd return the commands.
type app struct{ *cli.App }

// Commands returns the commands of this group, for one run of the program.
func Commands(run *cli.App) []*cobra.Command {
	a := &app{App: run}
	return append(a.platformCmds(), a.newConfigCmd(), a.newStreamsCmd())
}
