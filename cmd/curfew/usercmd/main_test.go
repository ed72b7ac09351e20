// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/test/kit"
)

// TestMain puts a program curfew on PATH, which ssh runs as its ProxyCommand.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "curfew" {
		kit.IsolateOrSkip()
	}
	testscript.Main(m, map[string]func(){"curfew": runCommands})
}

// runCommands is the program with only this group of commands.
func runCommands() {
	run := &cli.App{Out: os.Stdout, Err: os.Stderr}
	root := &cobra.Command{Use: "curfew", SilenceErrors: true, SilenceUsage: true}
	root.PersistentPreRun = func(c *cobra.Command, _ []string) { run.Running = c }
	root.AddCommand(Commands(run)...)

	os.Exit(run.Report(root.Execute()))
}
