// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// killFlags are the flags of kill.
type killFlags struct {
	req     api.KillRequest
	wait    time.Duration // zero: the agent's default
	lockFor time.Duration
	local   bool
	agent   localTarget // with local

	connection string
}

func (a *app) newKillCmd() *cobra.Command {
	var f killFlags
	cmd := &cobra.Command{
		Use:   "kill [SESSION]",
		Short: "Terminate sessions and all their connections immediately, and prove it",
		Long: `Terminate sessions immediately: refuse new connections, destroy both sockets of
every live connection, then list the sockets to prove it. SESSION is an ID or ID
prefix. If you give several selectors, a session must match all of them. An
empty selector is a usage error.

The sessions are terminated on every node, and their running database statements
are canceled. Users must then reauthenticate with their provider. If the
provider doesn't report auth_time, killing another user with --subject also
locks that user. Machines only need a new token. A kill also terminates the
user's processes on the agent's own SSH host. See docs/guides/kills.md, which
also covers --connection and --local.

The last line is the verdict. The exit code is one of:
  0  nothing is left on any node, even if a known user had nothing to terminate;
     with --dry-run, every node responded
  1  no live session matches, and the kill doesn't refer to a known user, group
     member, or session; with --dry-run, --service, --node, or --where, only
     live sessions count
  3  access may continue: a connection, database statement, or tracked process
     may be left; a node didn't respond or wasn't waited for (--no-wait); a
     removed node or a created session may still be serving the user; or the
     agent refused the kill or was unreachable
  7  with --lock, the lock was created, but it matches nobody
Code 3 takes precedence over 1 and 7. --local doesn't check statements, and
exits with code 0 even if no connection matched.`,
		Example: `  curfew kill --subject alice --reason "laptop stolen"
  curfew kill 4n6q2x
  curfew kill 4n6q2x --lock --reason "password leaked"
  curfew kill --group contractors --dry-run
  curfew kill --node db1            # everyone connected to that host
  curfew kill --connection 4821930017
  curfew kill --local --all         # as root, if the agent is hung`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				f.req.Session = args[0]
			}
			if c.Flags().Changed("connection") {
				if err := f.readConnection(); err != nil {
					return err
				}
			}
			if f.wait <= 0 && c.Flags().Changed("wait") {
				return cli.Usage("--wait must be greater than zero; to skip waiting for other nodes, use --no-wait")
			}
			if err := checkPositive(c, map[string]time.Duration{"for": f.lockFor}); err != nil {
				return err
			}
			if f.lockFor > 0 && !f.req.Lock {
				return cli.Usage("--for requires --lock")
			}
			f.req.Timeout, f.req.LockFor = api.Seconds(f.wait), api.Seconds(f.lockFor)
			f.agent.named = c.Flags().Changed("run")
			return a.kill(c.Context(), f.req, f.local, f.agent)
		},
	}
	f.add(cmd)
	a.addVerboseFlag(cmd)
	return cmd
}

// readConnection puts the value of --connection into the request.
func (f *killFlags) readConnection() error {
	id, err := strconv.ParseUint(f.connection, 10, 64)
	switch {
	case err != nil || id == 0:
		return &cli.Hinted{Err: fmt.Errorf("%q isn't a connection ID", f.connection), Code: cli.ExitUsage,
			Hint: "find it in the last column of: curfew connections"}
	case f.local:
		return &cli.Hinted{Err: errors.New("--connection requires the agent, " +
			"so it doesn't work with --local"), Code: cli.ExitUsage,
			Hint: "omit --local, or specify the session to close all its connections"}
	}

	f.req.Connection = id
	return nil
}

func (f *killFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.req.Subject, "subject", "", "this user's sessions ("+subjectHelp+")")
	flags.StringVar(&f.req.Group, "group", "", "sessions of users in this group")
	flags.StringVar(&f.req.Service, "service", "",
		"sessions that are connected to this service or have used this web application")
	flags.StringVar(&f.req.Node, "node", "", "sessions that use a service on this node; they're terminated on all nodes")
	flags.StringVar(&f.req.Where, "where", "", "sessions for which this CEL expression is true")
	flags.StringVar(&f.connection, "connection", "",
		"only the connection with this `ID`, on any node; its session stays live")
	flags.BoolVar(&f.req.All, "all", false, "every session")
	flags.StringVar(&f.req.Reason, "reason", "", "the reason, for users and the audit log")
	flags.BoolVar(&f.req.SpareProcesses, "spare-processes", false, "for maintenance: leave users' jobs on SSH hosts running")
	flags.BoolVar(&f.req.DryRun, "dry-run", false, "only show what would be terminated")
	flags.DurationVar(&f.wait, "wait", 0,
		"how long to wait for other nodes, statements, and processes (default 5s plus 1ms per session)")
	flags.BoolVar(&f.req.NoWait, "no-wait", false, "don't wait for other nodes; in a cluster, the exit code is then 3")
	cmd.MarkFlagsMutuallyExclusive("wait", "no-wait")
	flags.BoolVar(&f.req.Lock, "lock", false, "also lock out the subject, the group, or the session's user")
	flags.DurationVar(&f.lockFor, "for", 0, "with --lock, how long the lock lasts, up to 365d (default: until it's lifted)")
	flags.BoolVar(&f.local, "local", false, "terminate sessions on this host without the agent")
	cmd.MarkFlagsMutuallyExclusive("lock", "local")
	cmd.MarkFlagsMutuallyExclusive("lock", "no-wait")
	f.agent.addFlags(cmd)
}

func (a *app) kill(ctx context.Context, req api.KillRequest, local bool, target localTarget) error {
	switch {
	case req.Empty():
		return &cli.Hinted{Err: errors.New("nothing is selected"), Code: cli.ExitUsage,
			Hint: "specify a session, --subject, --group, --service, --node, or --where; --all terminates every session"}
	case req.All && req.Selectors() != api.KillRequest{All: true}:
		return cli.Usage("--all can't be combined with another selector")
	}
	kill := a.client().Kill
	if local {
		if killLocal == nil {
			return cli.Hint(errors.New("this system can't kill sessions without the agent"),
				"--local only works on Linux, so omit it")
		}
		kill = func(_ context.Context, req api.KillRequest) (api.KillResult, error) { return killLocal(target, req) }
	}
	res, err := api.KillOutcome(kill(ctx, req))
	if errors.Is(err, context.Canceled) {
		return cli.Hint(err, "the agent will finish the kill; see: curfew events")
	}
	if failed, ok := errors.AsType[*api.Error](err); ok {
		agentHangs := strings.Contains(failed.Hint, phrase.LocalKill)
		if req.Lock && !req.DryRun && agentHangs {
			failed.Hint = "run the lock again on an agent that responds, because a kill doesn't lock anyone out; " +
				failed.Hint
		}
		if !req.Lock || req.Session == "" { // a lock by session is for the whole person, whom only the agent can name
			failed.Hint = strings.Replace(failed.Hint, phrase.LocalKill, req.LocalCommand(), 1)
		} else if agentHangs {
			failed.Hint += "; find the session's user with: curfew connections --local"
		}
		if req.SpareProcesses && !local && strings.Contains(failed.Hint, "--local") {
			failed.Hint = "a local kill also terminates users' jobs; " + failed.Hint
		}
	}
	if err != nil && req.Session != "" {
		return orSubject(err, "kill", req.Session)
	}
	if err != nil {
		return err
	}

	if !res.DryRun {
		res.Verdict = new(res.Judged(req))
	}
	if a.JSON() {
		if err := a.PrintJSON(res); err != nil {
			return err
		}
	} else if err := a.printKill(ctx, req, res, local); err != nil {
		return err
	}
	return a.concludeKill(killreport.Kill{Request: req, Result: res, Local: local, Verbose: a.verbose, Repeat: a.repeat()})
}

// killLocal ends sessions on this host without the agent. It is nil if the platform does not support that: see kill_linux.go.
var killLocal func(localTarget, api.KillRequest) (api.KillResult, error)

// localTarget selects an agent of this host for --local.
type localTarget struct {
	run, instance string
	named         bool // run is not the default of the flag
}

func (t *localTarget) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&t.run, "run", cli.DefaultRun, "with --local, the agent's run directory")
	cmd.Flags().StringVar(&t.instance, "instance", "", "with --local, the agent's name if this host has several")
}
