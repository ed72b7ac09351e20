// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/curfew-proxy/curfew/cmd/text"
	"github.com/curfew-proxy/curfew/internal/report/orderreport"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// showVerdict prints the end of an order's answer, and must be the last to print. It returns the verdict on a failure
// as an error with exit code 3, so that it is the last line then, too.
func (a *app) showVerdict(r orderreport.Report) error {
	a.showAboveVerdict(r)

	if r.Level == orderreport.Bad {
		return a.failedVerdict(r.Verdict)
	}
	a.say(r.Verdict)
	return nil
}

// verdictError is the verdict on an order that has failed. It has its hint in the same line.
type verdictError string

func (e verdictError) Error() string { return string(e) }

func (a *app) failedVerdict(line string) error {
	oneLine := strings.ReplaceAll(line, "\n", "; ")
	return &hinted{err: verdictError(a.aim(oneLine)), code: exitLeft}
}

func (a *app) showAboveVerdict(r orderreport.Report) {
	for _, line := range r.Details {
		a.say(line)
	}
	a.say(r.Unseen)

	for _, warning := range r.Warnings {
		a.warnf("%s", a.aim(warning))
	}
	for _, hint := range r.Hints {
		fmt.Fprintf(a.err, "hint: %s\n", text.Clean(a.aim(hint)))
	}
}

// say prints a line of a report, unless it is empty or JSON takes its place.
func (a *app) say(line string) {
	if line != "" && !a.json() {
		fmt.Fprintln(a.out, text.Clean(a.aim(line)))
	}
}

// notRepeated has the flags that a repeat leaves out. Method aim adds those that name the agent.
var notRepeated = []string{"socket", "agent", "run", "instance", "local", "lock", "for"}

// repeat returns the command line that repeats the running order, at an agent. For a lock that is a kill, because each
// repeat would add a lock.
func (a *app) repeat() string {
	if a.running == nil {
		return ""
	}

	words := strings.Fields(a.running.CommandPath())
	if a.running.Name() == "lock" {
		words[1] = "kill"
	}

	a.running.Flags().Visit(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case slices.Contains(notRepeated, f.Name):
		case f.Value.Type() != "bool":
			words = append(words, "--"+f.Name, shell.Quote(value))
		case value == "true":
			words = append(words, "--"+f.Name)
		}
	})

	if args := a.running.Flags().Args(); len(args) > 0 {
		words = append(words, shell.Args(args...))
	}
	return strings.Join(words, " ")
}

// addVerboseFlag is for the orders that end connections.
func (a *app) addVerboseFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&a.verbose, "verbose", "v", false, "also show the check, all counts and programs, and each node")
}
