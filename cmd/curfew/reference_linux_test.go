// SPDX-License-Identifier: Apache-2.0

package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

var update = flag.Bool("update", false, "write docs/reference/commands.md")

// The reference page of the command line has the help texts of the program.
func TestCommandReferenceIsCurrent(t *testing.T) {
	t.Setenv("CURFEW_SOCKET", "") // the default
	const path = "../../docs/reference/commands.md"
	want := commandReference()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date; run: go test ./cmd/curfew -run CommandReference -update", path)
	}
}

// commandReference returns the page: the common flags, a table of contents, and the help of each command.
func commandReference() string {
	root := (&app{App: &cli.App{}}).newRootCmd()
	var page strings.Builder
	fmt.Fprintf(&page, "# Command line\n\n%s\n\n", root.Long)
	fmt.Fprintf(&page, "These flags work with every command:\n\n```\n%s```\n\n", root.PersistentFlags().FlagUsages())
	page.WriteString("A subcommand also takes the `--agent` of its parent.\n")
	for _, group := range append(root.Groups(), &cobra.Group{Title: "Other:"}) {
		fmt.Fprintf(&page, "\n**%s**\n\n", group.Title)
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && !c.Hidden {
				fmt.Fprintf(&page, "- [`%s`](#curfew-%[1]s): %s\n", c.Name(), c.Short)
			}
		}
	}
	writeSubcommands(&page, root)
	return page.String()
}

// writeSubcommands writes a section for each visible command below parent.
func writeSubcommands(page *strings.Builder, parent *cobra.Command) {
	for _, c := range parent.Commands() {
		if c.Hidden {
			continue
		}
		fmt.Fprintf(page, "\n## %s\n\n```\n", c.CommandPath())
		if c.Use != c.Name() { // otherwise the heading says as much
			fmt.Fprintf(page, "Usage: %s %s\n\n", parent.CommandPath(), c.Use)
		}
		fmt.Fprintf(page, "%s\n\nExamples:\n%s\n", c.Long, c.Example)
		if flags := shortenSwitches(c.LocalFlags()).FlagUsages(); flags != "" {
			fmt.Fprintf(page, "\nFlags:\n%s", flags)
		}
		page.WriteString("```\n")
		writeSubcommands(page, c)
	}
}
