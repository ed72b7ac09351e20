// SPDX-License-Identifier: Apache-2.0

// Package cli contains what the command groups (usercmd, admincmd, and hostcmd) share: the state of one run, output,
// errors, hints, and connections to an agent. It has no commands, and nothing that only one group needs.
//
//	agent.go              default paths and agent clients
//	print.go, format.go   JSON, tables, and warnings; times and addresses
//	exit.go               errors and their exit codes
//	hints.go              points the commands in hints at the same agent
//	verdict.go            prints the verdict of a termination request
package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/internal/client"
)

// App is one run of the program.
type App struct {
	Out, Err io.Writer
	Output   string         // "text" or "json"
	Socket   string         // the agent's control socket
	Agent    string         // administer this one over the network; empty: the one of Socket
	Running  *cobra.Command // nil until the command line is parsed

	// AfterSignIn runs after each sign-in of the user. It may be nil.
	AfterSignIn func(context.Context, client.Address)
}
