// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// This file answers the guesses of people who are new to the commands.

// orSubject adds a hint to an error about a session's ID, because the argument may have been the name of a user.
// Command is the one that takes --subject.
func orSubject(err error, command, argument string) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || !strings.Contains(e.Message, strconv.Quote(strings.ToLower(argument))) {
		return err
	}

	e.Hint = fmt.Sprintf("%s; if that's a user, run `curfew %s --subject %s`", e.Hint, command, shell.Quote(argument))
	return err
}

// Verbs that people try after a command that only lists.
var (
	listingVerbs  = []string{"list", "ls", "show", "get"}
	removingVerbs = []string{"remove", "rm", "delete", "del", "revoke", "kill", "disable"}
	addingVerbs   = []string{"add", "create", "new", "join"}
)

// removers has the command that removes a row of a list, by the name of the list's command.
var removers = map[string]string{
	"nodes": "curfew cluster remove NODE", "locks": "curfew unlock LOCK", "sessions": "curfew kill SESSION",
	"connections": "curfew kill --connection ID", "processes": "curfew kill --subject NAME",
}

// acceptGuesses lets a command that only lists take the verb "list", and names the right command for "remove".
func acceptGuesses(cmd *cobra.Command) {
	remover := removers[cmd.Name()]
	if remover == "" {
		return
	}

	check := cmd.Args
	cmd.Args = func(c *cobra.Command, args []string) error {
		switch {
		case len(args) == 1 && slices.Contains(listingVerbs, args[0]):
			return nil
		case len(args) > 0 && slices.Contains(removingVerbs, args[0]):
			return cli.Hint(fmt.Errorf("%s has no command %q", c.CommandPath(), args[0]), "did you mean: %s", remover)
		}
		return check(c, args)
	}
}

// searchList is a command whose arguments are words to search for.
type searchList struct {
	noun string // of a row
	// The hints for somebody who wants to remove or add a row. In remove, NAME stands for the name that was given.
	remove, add string
}

// search returns the rows that have each word in their fields. If there are none, and the first word is a verb, it was
// meant as one.
func (l searchList) search[T any](a *app, rows []T, fields func(T) []string, words []string) ([]T, error) {
	found := slices.DeleteFunc(slices.Clone(rows), func(row T) bool {
		return !listing.Matches(strings.Join(words, " "), fields(row)...)
	})
	if len(words) == 0 {
		return found, nil
	}

	verb := strings.ToLower(words[0])
	advice := ""
	switch {
	case slices.Contains(listingVerbs, verb) && len(found) == 0:
		return l.search(a, rows, fields, words[1:])
	case slices.Contains(removingVerbs, verb):
		advice = strings.Replace(l.remove, "NAME", shell.Quote(cmp.Or(append(slices.Clone(words[1:]), "NAME")...)), 1)
	case slices.Contains(addingVerbs, verb):
		advice = l.add
	}

	switch onlyLists := fmt.Sprintf("this command only lists %ss, so nothing was changed", l.noun); {
	case advice != "" && len(found) == 0:
		return nil, &cli.Hinted{Err: errors.New(onlyLists), Hint: advice, Code: cli.ExitUsage}
	case a.JSON():
	case advice != "" && len(words) > 1:
		a.Warnf("%s; %s", onlyLists, a.Aim(advice))
	case len(found) == 0:
		a.Warnf("no %s matches these words: %s", l.noun, strings.Join(words, " "))
	}
	return found, nil
}

// suggestAgentFlag replaces the hint of an error about the control socket, if the user has probably forgotten --agent.
func (a *app) suggestAgentFlag(c *cobra.Command, err error) {
	e, ok := errors.AsType[*api.Error](err)
	isOutOfReach := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	takesFlag := cli.Administers(c) && c.Flag("agent") != nil
	if !ok || e.Code != api.CodeUnreachable || !isOutOfReach || !takesFlag || a.Agent != "" || a.Socket != cli.DefaultSocket {
		return
	}

	host := "HOST"
	if cfg, err := a.ClientConfig(os.Getenv(cli.AgentEnv)); err == nil {
		host = shell.Quote(cfg.Agent.String())
	}
	advice := "to administer an agent over the network, add --agent " + host

	if _, err := os.Stat(cli.DefaultConfig); errors.Is(err, fs.ErrNotExist) && !errors.Is(e, fs.ErrPermission) {
		e.Hint = "this host has no agent; " + advice
	} else {
		e.Hint += "; or, " + advice
	}
}

// suggestNames prints names that may be meant, after a list for a name was empty.
func (a *app) suggestNames(ctx context.Context, name string) {
	if name == "" {
		return
	}
	if near, _ := a.client().Near(ctx, name); len(near) > 0 { // suggestions are optional
		fmt.Fprintf(a.Err, "hint: did you mean: %s\n", display.Clean(strings.Join(near, ", ")))
	}
}
