// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// notRepeated has the flags that a repeat leaves out. Method Aim adds those that name the agent.
var notRepeated = []string{"socket", "agent", "run", "instance", "local", "lock", "for"}

// repeat returns the command line that repeats the running order, at an agent. For a lock that is a kill, because each
// repeat would add a lock.
func (a *app) repeat() string {
	if a.Running == nil {
		return ""
	}

	words := strings.Fields(a.Running.CommandPath())
	if a.Running.Name() == "lock" {
		words[1] = "kill"
	}

	a.Running.Flags().Visit(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case slices.Contains(notRepeated, f.Name):
		case f.Value.Type() != "bool":
			words = append(words, "--"+f.Name, shell.Quote(value))
		case value == "true":
			words = append(words, "--"+f.Name)
		}
	})

	if args := a.Running.Flags().Args(); len(args) > 0 {
		words = append(words, shell.Args(args...))
	}
	return strings.Join(words, " ")
}

// addVerboseFlag is for the orders that end connections.
func (a *app) addVerboseFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&a.verbose, "verbose", "v", false,
		"also show the verification, all counts and programs, and each node")
}
