// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// This file chooses the member that gets a command with --agent. It does so before the command runs, and only with a
// question that changes nothing. So no request that may have arrived is sent again.

const (
	nextMember     = 300 * time.Millisecond // how long a member may take before the next one is asked, too
	standInTimeout = 10 * time.Second       // for all members together
)

// standIn reports whether a member at which the user has some rights can take a command in place of the named one.
type standIn func(api.Caller) bool

// Client returns a client of the agent that the command line names. No other member stands in for it.
func Client(ctx context.Context, run *cli.App) (*control.Client, error) {
	a := &app{App: run}
	a.Agent = cmp.Or(a.Agent, a.agentFromEnv())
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
			if err := a.followAgentEnv(c); err != nil {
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
	if fits != nil && isOutOfService(err) { // so it cannot prove which cluster it belongs to
		return cli.Hint(err, "check the address; to let another member stand in, give --agent the address of your sign-in")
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
	if !isOutOfService(err) {
		return nil // the command reports a refusal itself
	}

	trouble := fmt.Sprintf("%s does not answer", signedIn.Named())
	if e, _ := errors.AsType[*api.Error](err); e.Code == api.CodeUnavailable {
		trouble = fmt.Sprintf("%s is not ready", signedIn.Named())
	}

	address, remote := findStandIn(ctx, others, fits)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if remote == nil { // the named agent may only be slow, so it gets the command
		a.Warnf("%s, and no other member was found that takes this command from you", trouble)
		return nil
	}

	a.Warnf("%s; using the member at %s", trouble, address)
	a.absent = signedIn.Named().String()
	a.Agent = address // for the commands in hints
	a.remote = remote
	return nil
}

func remoteClient(signedIn *client.Agent) *control.Client {
	return control.NewRemoteClient(signedIn.Named().String(), signedIn.Transport())
}

// isOutOfService reports whether an agent is silent or not ready. A certificate that the client refuses is neither:
// the user must see that error.
func isOutOfService(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		return false
	}
	if cause, ok := errors.AsType[*api.Error](e.Cause); ok {
		e = cause
	}
	return e.Code == api.CodeUnreachable || e.Code == api.CodeUnavailable
}

// findStandIn asks the members in their order, and returns the first that fits. Without one, remote is nil.
func findStandIn(ctx context.Context, members []*client.Agent, fits standIn) (address string, remote *control.Client) {
	ctx, cancel := context.WithTimeout(ctx, standInTimeout)
	defer cancel()

	var asking sync.WaitGroup
	var first sync.Once
	for i := 0; i < len(members) && ctx.Err() == nil; i++ {
		done := make(chan struct{})
		asking.Go(func() {
			defer close(done)
			candidate := remoteClient(members[i])
			if me, err := candidate.Me(ctx); err != nil || !fits(me) {
				return
			}

			first.Do(func() {
				address = members[i].Named().String()
				remote = candidate
				cancel()
			})
		})

		select {
		case <-done:
		case <-time.After(nextMember):
		}
	}

	asking.Wait()
	return address, remote
}
