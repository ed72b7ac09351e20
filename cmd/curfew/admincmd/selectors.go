// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
)

// selectorFlags are the flags that say whom or what a command is about.
var selectorFlags = []string{"subject", "issuer", "group", "session", "connection", "service", "node", "where", "by",
	"action", "connector", "instance", "agent"}

// guardSelectors makes a command and its subcommands refuse selectors that would get lost on their way to the agent.
// An empty one usually comes from an unset variable, and without it the command would apply to everyone whom the other
// selectors match. Every positional argument selects something.
func guardSelectors(cmd *cobra.Command) {
	guard := func(f *pflag.Flag) {
		if slices.Contains(selectorFlags, f.Name) && f.Value.Type() == "string" {
			f.Value = selectorValue{f.Value}
		}
	}
	cmd.Flags().VisitAll(guard)
	cmd.PersistentFlags().VisitAll(guard)

	if cmd.Args == nil {
		cmd.Args = cobra.ArbitraryArgs
	}
	cmd.Args = cobra.MatchAll(checkArguments, cmd.Args)

	for _, sub := range cmd.Commands() {
		guardSelectors(sub)
	}
}

// selectorValue wraps the value of a selector flag, whose default is empty.
type selectorValue struct{ pflag.Value }

func (v selectorValue) Set(text string) error {
	err := checkSelector(text)
	if err != nil {
		return err
	}

	// The last value would silently replace the first. Shell completion sets the same value twice.
	if earlier := v.String(); earlier != "" && earlier != text {
		return cli.Hint(errors.New("the flag is given more than once"), "run the command once for each value")
	}
	return v.Value.Set(text)
}

func checkArguments(_ *cobra.Command, args []string) error {
	for _, arg := range args {
		err := checkSelector(arg)
		if err != nil {
			return fmt.Errorf("invalid argument %q: %w", arg, err)
		}
	}
	return nil
}

func checkSelector(text string) error {
	switch {
	case session.IsBlank(text):
		return cli.Hint(errors.New("the value is empty"), "if it comes from a variable, check that the variable is set")
	case !utf8.ValidString(text): // JSON would turn it into another name
		return cli.Hint(errors.New("the value isn't valid UTF-8"), "check the encoding of your terminal or script")
	}
	return nil
}
