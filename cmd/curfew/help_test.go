// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// Every command explains itself and shows how it is used.
func TestEveryCommandHasHelp(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Hidden { // not for people
			return
		}
		if c.Short == "" || c.Long == "" || c.Example == "" {
			t.Errorf("%s: no Short, Long or Example", c.CommandPath())
		}
		if !strings.Contains(c.Example, "curfew ") {
			t.Errorf("%s: the example does not use it", c.CommandPath())
		}
		for line := range strings.SplitSeq(c.Long, "\n") {
			if len(line) > 90 {
				t.Errorf("%s: a line of the help has %d characters", c.CommandPath(), len(line))
			}
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit((&app{App: &cli.App{}}).newRootCmd())
}

func TestHelpShowsSwitchesWithoutValues(t *testing.T) {
	for command, want := range map[string]string{
		"--help":      "--version   ",
		"kill --help": "--dry-run   ",
		"help login":  "--no-browser   ",
	} {
		var out strings.Builder
		code := run(strings.Fields(command), &out, &out)
		if code != 0 || strings.Contains(out.String(), "[=") || !strings.Contains(out.String(), want) {
			t.Errorf("curfew %s: exit code %d:\n%s", command, code, &out)
		}
	}
}
