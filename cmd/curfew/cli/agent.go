// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// This file has the ways to an agent: the control socket of this host, and a user's session.

// DefaultSocket is the default path of the agent's control socket.
const DefaultSocket = DefaultRun + "/control.sock"

// DefaultRun is the default run directory of the agent.
const DefaultRun = "/run/curfew"

// DefaultConfig is the default path of an agent's configuration.
const DefaultConfig = "/etc/curfew/curfew.yaml"

// LocalAgentTimeout limits requests to the agent of this host.
const LocalAgentTimeout = 5 * time.Second

// NoteVerb writes the note of kill --local. Only that command runs it.
const NoteVerb = "note-local-kill"

// AgentEnv names the agent for all users' commands, and for administrators' commands on a host without an agent.
const AgentEnv = "CURFEW_AGENT"

// LocalClient returns a client of the agent on this host.
func (a *App) LocalClient() *control.Client { return control.NewClient(a.Socket) }

// ClientConfig returns the configuration for an agent. Without a host, it is the agent of the last sign-in.
func (a *App) ClientConfig(host string) (client.Config, error) {
	home, err := client.Home()
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{Home: home, Log: a.Err, AfterSignIn: a.AfterSignIn}
	if host == "" {
		cfg.Agent, err = client.CurrentAgent(home)
		return cfg, err
	}
	if cfg.Agent, err = client.KnownAddress(home, host); err != nil {
		return cfg, Usage("%w", err)
	}
	return cfg, nil
}

// UserAgent returns the agent at which the user has signed in.
func (a *App) UserAgent(ctx context.Context, host string) (*client.Agent, error) {
	cfg, err := a.ClientConfig(cmp.Or(host, os.Getenv(AgentEnv)))
	if err != nil {
		return nil, err
	}
	if member, err := client.FindMember(ctx, cfg); member != nil || err != nil {
		return member, err
	}
	if !client.OpenStore(cfg.Home, cfg.Agent).Known() {
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("you haven't signed in to %s yet", cfg.Agent),
			Hint: "run `curfew login " + shell.Quote(cfg.Agent.String()) + "`"}
	}
	return client.Connect(ctx, cfg)
}

// Administers reports whether a command sends requests to the operators' API.
func Administers(c *cobra.Command) bool {
	for ; c.HasParent(); c = c.Parent() {
		if c.Name() == "streams" || c.PersistentFlags().Lookup("agent") != nil {
			return true
		}
	}
	return false
}
