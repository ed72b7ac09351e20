// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// usesCurfew matches a curfew command in a line of a shell, up to the end of the command.
var usesCurfew = regexp.MustCompile(`(?:^|&& |exec \S+ -- |ProxyCommand=')(curfew [a-z](?:'[^']*'|"[^"]*"|[^'"&|;#>─])*)`)

// Every command in the documents, and in the examples of the help texts, has a name, arguments and flags that exist.
func TestExamplesAreValidCommands(t *testing.T) {
	texts := map[string]string{}
	addExamples((&app{App: &cli.App{}}).newRootCmd(), texts)
	documents, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(documents) == 0 {
		t.Fatal("no documents", err)
	}
	for _, path := range append(documents, "../../README.md", "../../packaging/ansible/README.md",
		"../../packaging/kubernetes/README.md") {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Base(path) == "commands.md" { // made from the help texts
			continue
		}
		texts[path] = string(text)
	}
	checked := 0
	for path, text := range texts {
		for i, block := range strings.Split(text, "```") {
			if i%2 == 0 {
				continue // prose
			}
			for line := range strings.SplitSeq(strings.ReplaceAll(block, "\\\n", ""), "\n") {
				for _, command := range usesCurfew.FindAllStringSubmatch(strings.TrimSpace(line), -1) {
					checked++
					if err := checkCommand(t, command[1]); err != nil {
						t.Errorf("%s: %s: %v", path, command[1], err)
					}
				}
			}
		}
	}
	if checked < 50 {
		t.Errorf("only %d commands were found", checked)
	}
}

// addExamples adds the examples of a command and its subcommands to texts, as blocks of code.
func addExamples(c *cobra.Command, texts map[string]string) {
	texts[c.CommandPath()+" --help"] = "```\n" + c.Example + "\n```"
	for _, sub := range c.Commands() {
		addExamples(sub, texts)
	}
}

// checkCommand returns an error if the command line is not valid. It does not run the command.
func checkCommand(t *testing.T, line string) error {
	words, err := exec.Command("sh", "-c", "printf '%s\\n' "+strings.TrimPrefix(line, "curfew ")).Output()
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	root := (&app{App: &cli.App{}}).newRootCmd()
	cli.ExtendDurations(root)
	root.SetOut(io.Discard)
	root.SetErr(io.Discard)
	root.SetArgs(strings.Split(strings.TrimSuffix(string(words), "\n"), "\n"))
	skipRun(root)
	return root.Execute()
}

// skipRun makes commands do nothing but check their arguments.
func skipRun(c *cobra.Command) {
	if c.RunE != nil {
		c.RunE = func(*cobra.Command, []string) error { return nil }
	}
	for _, sub := range c.Commands() {
		skipRun(sub)
	}
}
