// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/admincmd"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/cmd/curfew/usercmd"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// completionTimeout limits how long the shell waits for a silent agent.
const completionTimeout = 2 * time.Second

// maxCompletedSessions is how many sessions are read for the names of their users.
const maxCompletedSessions = 1000

// plainName matches the names that are offered. Users choose some of them, and shells evaluate what they complete.
var plainName = lazy.Regexp(`^[\pL\pN_][\pL\pN_.@+:/=-]*$`)

// nameSource returns the candidates for a word. They need not begin with it.
type nameSource func(ctx context.Context, c *cobra.Command, word string) ([]string, error)

// addCompletions makes shells offer services, people, nodes and sessions for a command and those below it.
func (a *app) addCompletions(cmd *cobra.Command) {
	services := a.fromAgent(serviceNames)
	if !cli.Administers(cmd) {
		services = a.ownServiceNames
	}

	flags := map[string]nameSource{"service": services, "subject": a.fromAgent(userNames),
		"node": a.fromAgent(nodeNames), "session": a.fromAgent(sessionIDs), "group": a.fromAgent(groupNames),
		"action": func(context.Context, *cobra.Command, string) ([]string, error) { return api.AuditActions(), nil }}
	for name, source := range flags {
		if cmd.Flags().Lookup(name) != nil {
			_ = cmd.RegisterFlagCompletionFunc(name, complete(source)) // it fails only for a flag that has one
		}
	}

	arguments := map[string]nameSource{"SERVICE": services, "SESSION": a.fromAgent(sessionIDs),
		"NODE": a.fromAgent(nodeAndConnectorNames), "GRANT": a.fromAgent(grantIDs)}
	if usage := strings.Fields(cmd.Use); len(usage) > 1 && cmd.ValidArgsFunction == nil {
		if source := arguments[strings.Trim(usage[1], "[]")]; source != nil {
			cmd.ValidArgsFunction = completeFirst(source)
		}
	}

	for _, sub := range cmd.Commands() {
		a.addCompletions(sub)
	}
}

// complete offers nothing after an error, because the shell has no place for it.
func complete(source nameSource) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
		ctx, cancel := stall.WithHTTPTimeout(control.Polling(c.Context()), completionTimeout)
		defer cancel()

		names, _ := source(ctx, c, word)
		names = slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasPrefix(name, word) || !plainName().MatchString(name)
		})
		slices.Sort(names)
		return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFirst is complete for the first argument. It leaves later ones to the shell.
func completeFirst(source nameSource) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return complete(source)(c, args, word)
	}
}

// fromAgent asks the agent that the command line names.
func (a *app) fromAgent(ask func(ctx context.Context, agent *control.Client, word string) ([]string, error)) nameSource {
	return func(ctx context.Context, _ *cobra.Command, word string) ([]string, error) {
		agent, err := admincmd.Client(ctx, a.App)
		if err != nil {
			return nil, err
		}
		return ask(ctx, agent, word)
	}
}

// ownServiceNames returns the services that the user may use. For root on an agent's host, they are the agent's.
func (a *app) ownServiceNames(ctx context.Context, c *cobra.Command, word string) (names []string, err error) {
	host, _ := c.Flags().GetString("agent") // empty without that flag
	agent, err := a.UserAgent(ctx, host)
	if err != nil {
		return serviceNames(ctx, a.LocalClient(), word)
	}

	services, err := usercmd.Access(ctx, agent)
	for _, s := range services {
		names = append(names, s.Name)
	}
	return names, err
}

func serviceNames(ctx context.Context, agent *control.Client, _ string) (names []string, err error) {
	services, err := agent.Services(ctx)
	for _, s := range services {
		names = append(names, s.Name)
	}
	return names, err
}

// userNames returns the names of people with a live session, and of those who are locked out.
func userNames(ctx context.Context, agent *control.Client, word string) (names []string, err error) {
	sessions, _, err := agent.FindSessions(ctx, control.Filter{Text: word, Limit: maxCompletedSessions})
	if err != nil {
		return nil, err
	}
	for _, s := range sessions {
		names = append(names, s.Identity.Label())
		if word != "" { // each of them would fill an unfiltered list
			names = append(names, s.Identity.Subject, s.Identity.UserName, s.Identity.Email)
		}
	}

	locks, err := agent.Locks(ctx)
	for _, l := range locks {
		names = append(names, l.Subject)
	}
	return names, err
}

// groupNames returns the groups of people with a live session, and those that are locked out.
func groupNames(ctx context.Context, agent *control.Client, word string) (names []string, err error) {
	sessions, _, err := agent.FindSessions(ctx, control.Filter{Text: word, Limit: maxCompletedSessions})
	if err != nil {
		return nil, err
	}
	for _, s := range sessions {
		names = append(names, s.Identity.Groups...)
	}

	locks, err := agent.Locks(ctx)
	for _, l := range locks {
		names = append(names, l.Group)
	}
	return names, err
}

func sessionIDs(ctx context.Context, agent *control.Client, word string) (ids []string, err error) {
	sessions, _, err := agent.FindSessions(ctx, control.Filter{Text: word, Limit: maxCompletedSessions})
	for _, s := range sessions {
		ids = append(ids, s.ID.Short())
	}
	return ids, err
}

func grantIDs(ctx context.Context, agent *control.Client, _ string) (ids []string, err error) {
	grants, err := agent.Grants(ctx)
	for _, g := range grants {
		ids = append(ids, g.ID)
	}
	return ids, err
}

// nodeNames first reads the services, because the list of nodes waits for silent ones.
func nodeNames(ctx context.Context, agent *control.Client, _ string) (names []string, err error) {
	services, err := agent.Services(ctx)
	for _, s := range services {
		names = append(names, s.Nodes...)
	}

	cluster, _ := agent.Nodes(ctx) // it adds the nodes without services
	for _, n := range cluster.Nodes {
		names = append(names, n.Name)
	}
	return names, err
}

func nodeAndConnectorNames(ctx context.Context, agent *control.Client, word string) (names []string, err error) {
	connectors, _ := agent.Connectors(ctx) // there are none without a cluster
	for _, k := range connectors {
		names = append(names, k.Name)
	}

	nodes, err := nodeNames(ctx, agent, word)
	return append(names, nodes...), err
}
