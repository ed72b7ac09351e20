// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainSwitch hides the IsBoolFlag method of a value, for which pflag prints "[=true|false]" after the flag's name.
// Parsing doesn't need that method.
type plainSwitch struct{ pflag.Value }

// shortenSwitches makes the usage of a flag set show Boolean flags by their names alone. It returns the same set.
func shortenSwitches(flags *pflag.FlagSet) *pflag.FlagSet {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainSwitch{f.Value}
		}
	})
	return flags
}

// setUsage applies shortenSwitches to the help of all commands.
func setUsage(root *cobra.Command) {
	printUsage := root.UsageFunc()

	// Cobra only adds --help and --version when a command runs, so the flags can't be changed earlier.
	root.SetUsageFunc(func(c *cobra.Command) error {
		shortenSwitches(c.LocalFlags())
		shortenSwitches(c.InheritedFlags())
		return printUsage(c)
	})
}
