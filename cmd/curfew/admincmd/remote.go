// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/net/standin"
)

// This file chooses the node that gets a command with --agent, before the command runs.

// standIn reports whether a member at which the user has some rights can take a command in place of the named one.
type standIn func(api.Caller) bool

// Client returns a client of the agent that the command line names. No other member stands in for it.
func Client(ctx context.Context, run *cli.App) (*control.Client, error) {
	a := &app{App: run}
	a.Agent = cmp.Or(a.Agent, a.defaultAgent())
	if a.Agent != "" {
		if err := a.connectRemote(ctx, nil); err != nil {
			return nil, err
		}
	}
	return a.client(), nil
}

// client returns a client of the agent that is administered.
func (a *app) client() *control.Client {
	if a.remote != nil {
		return a.remote
	}
	return a.LocalClient()
}

// reachAgent makes a command, and those below it, find the agent of --agent before they run.
func (a *app) reachAgent(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			if err := a.chooseAgent(c); err != nil {
				return err
			}
			if a.Agent != "" {
				if err := a.connectRemote(c.Context(), a.standInFor(c, args)); err != nil {
					return err
				}
			}

			err := run(c, args)
			a.suggestAgentFlag(c, err)
			return err
		}
	}

	for _, sub := range cmd.Commands() {
		a.reachAgent(sub)
	}
}

// standInFor returns nil for a command that is about the named node, or whose result depends on it.
func (a *app) standInFor(c *cobra.Command, args []string) standIn {
	withRole := func(role string) standIn {
		return func(me api.Caller) bool { return me.May(role) }
	}

	var person, grant string // for grant and revoke
	if len(args) == 2 {
		person = args[0]
		grant = args[1]
	}
	isOwn := func(me api.Caller) bool { return person != "" && me.User != nil && me.User.HasName(person) }

	switch _, name, _ := strings.Cut(c.CommandPath(), " "); name {
	case "kill":
		if a.Given("all") == "true" || a.Given("where") != "" {
			return withRole(api.AdminKillAll)
		}
		return withRole(api.AdminKill)
	case "lock", "unlock", "drill", "clear-statement":
		return withRole(api.AdminKill)
	case "cluster remove", "cluster promote", "cluster confirm-stopped", "cluster withdraw":
		return withRole(api.AdminCluster)
	case "sessions", "sessions list", "sessions show", "locks", "processes", "services", "connectors", "explain",
		"connections", "audit", "audit accesses", "top", "grants": // without the role, a member would list only some grants
		return withRole(api.AdminView)
	case "grant":
		return func(me api.Caller) bool {
			return slices.Contains(me.MayGive, grant) || (isOwn(me) && slices.Contains(me.MayTake, grant))
		}
	case "revoke":
		return func(me api.Caller) bool {
			mayBeGiver := slices.Contains(me.MayGive, grant) || (grant == "" && len(me.MayGive) > 0) // an ID has no name
			return me.May(api.AdminKill) || mayBeGiver || isOwn(me)
		}
	}
	return nil
}

// connectRemote makes client return one for the agent of --agent, with the session of the user. If that agent is out
// of service, another member stands in, unless fits is nil.
func (a *app) connectRemote(ctx context.Context, fits standIn) error {
	agent, err := a.UserAgent(ctx, a.Agent)
	if fits != nil && standin.IsNeeded(err) { // so it cannot prove which cluster it belongs to
		return cli.Hint(err,
			"check the address; to allow falling back to another node, set --agent to the address where you signed in")
	}
	if err != nil {
		return err
	}
	signedIn, err := agent.SignedIn()
	if err != nil {
		return err
	}

	a.remote = remoteClient(signedIn)
	others := signedIn.OtherMembers()
	if fits == nil || len(others) == 0 {
		return nil
	}
	_, err = a.remote.Me(ctx)
	if !standin.IsNeeded(err) {
		return nil // the command reports a refusal itself
	}

	trouble := fmt.Sprintf("%s isn't responding", signedIn.Named())
	if e, _ := errors.AsType[*api.Error](err); e.Code == api.CodeUnavailable {
		trouble = fmt.Sprintf("%s isn't ready", signedIn.Named())
	}

	var candidates []*control.Client
	for _, other := range others {
		candidates = append(candidates, remoteClient(other))
	}
	found := standin.Find(ctx, candidates, fits)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if found < 0 { // the named agent may only be slow, so it gets the command
		a.Warnf("%s, and no other node was found that accepts this command from you", trouble)
		return nil
	}

	address := others[found].Named().String()
	a.Warnf("%s; using the node at %s", trouble, address)
	a.absent = signedIn.Named().String()
	a.Agent = address // for the commands in hints
	a.remote = candidates[found]
	return nil
}

func remoteClient(signedIn *client.Agent) *control.Client {
	return control.NewRemoteClient(signedIn.Named().String(), signedIn.Transport())
}
