// SPDX-License-Identifier: Apache-2.0

// Package cli has what the groups of commands share.
package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// app is one run of the program. Its methods newXCmd return the commands.
type app struct {
	out, err io.Writer
	output   string          // "text" or "json"
	socket   string          // the agent's control socket
	agent    string          // administer this one over the network; empty: the one of socket
	remote   *control.Client // of agent
	absent   string          // the agent that was named, if another member stands in for it
	running  *cobra.Command  // nil until the command line is parsed
	verbose  bool            // the report of an order also has what needs no attention
	started  bool            // the command line was valid, and a command runs
}

// warnf prints a warning, which does not change the exit code.
func (a *app) warnf(format string, args ...any) {
	fmt.Fprintf(a.err, "warning: %s\n", text.Clean(fmt.Sprintf(format, args...)))
}

// administers reports whether a command sends requests to the operators' API.
func administers(c *cobra.Command) bool {
	for ; c.HasParent(); c = c.Parent() {
		if c.Name() == "streams" || c.PersistentFlags().Lookup("agent") != nil {
			return true
		}
	}
	return false
}

func socketOf(string) string { return "" }
