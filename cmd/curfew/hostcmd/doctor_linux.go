// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func (a *app) newDoctorCmd() *cobra.Command {
	var signIn, strict bool
	var provider string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Test what this host can enforce",
		Long: `Test what this host can enforce. This tests each of the four enforcement layers
on loopback connections, and shows how the proxy process is confined.

If the agent is running, it tests everything in its configuration from inside
its sandbox: files, the syslog socket, hostnames, and upstreams. It also logs in
to each account. The output warns about settings that let users bypass Curfew,
and lists the problems that curfew status shows. Notes tell you which servers on
this host are reachable at an outside address, and who is connected to them
directly. Notes never change the exit code. If more than three services have the
same result, they share a row, but each failure, warning, and bypass gets its
own. With -o json, every result is listed.

The exit code only reflects the host. It's 0 if all layers work, 3 if an
optional feature is unavailable but the agent can still run, and 1 if the agent
would refuse to start or the tests are too slow or not permitted. This command
requires root.

With --strict, the exit code is also 3 if the agent isn't running, has a
problem, or fails a check, for example because an upstream is down or an account
works without Curfew.

With --sign-in, this tests an identity provider through the running agent
instead. The exit code is 3 if there is a gap, and 1 if the sign-in fails.
See docs/guides/providers.md.`,
		Example: `  sudo curfew doctor
  sudo curfew doctor --sign-in`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if signIn {
				return a.trySignIn(c.Context(), provider)
			}
			if provider != "" {
				return cli.Usage("--provider requires --sign-in")
			}
			return a.doctor(c.Context(), strict)
		},
	}
	cmd.Flags().BoolVar(&signIn, "sign-in", false, "test an identity provider with a real sign-in")
	cmd.Flags().StringVar(&provider, "provider", "", "with --sign-in, the provider to test if there are several")
	cmd.Flags().BoolVar(&strict, "strict", false, "also fail on problems with the agent, its upstreams, or its accounts")
	cmd.MarkFlagsMutuallyExclusive("sign-in", "strict")
	return cmd
}

func (a *app) doctor(ctx context.Context, strict bool) error {
	notes := a.examineServers(ctx) // first, because other checks connect to the servers

	list, canStart := agent.Examine()
	processes, processWarnings, untracked := a.examineProcesses(ctx)
	verdict := cmp.Or(untracked, judgeHost(list, canStart))

	checks, warnings := a.examineAgent(ctx)
	warnings = append(processWarnings, warnings...)
	list = slices.Concat(list, processes, []agent.Finding{checkClock()}, checks)
	if strict {
		verdict = cmp.Or(verdict, judgeAll(list))
	}

	if a.JSON() {
		if err := a.PrintJSON(slices.Concat(list, warnings, notes)); err != nil {
			return err
		}
	} else if err := a.printFindings(list, warnings, notes); err != nil {
		return err
	}
	return verdict
}

var errTestDenied = errors.New("can't tell what this host can enforce, because this process isn't permitted to run a test")

// judgeHost returns the error with which doctor exits, or nil.
func judgeHost(list []agent.Finding, canStart bool) error {
	slow := slices.IndexFunc(list, agent.Finding.Slow)
	denied := slices.IndexFunc(list, func(f agent.Finding) bool { return !f.OK && f.Untested })
	gateDenied := slices.ContainsFunc(list, func(f agent.Finding) bool { return f.Name == "gate" && f.Untested })

	switch {
	case slow >= 0:
		return cli.Hint(errors.New("can't tell what this host can enforce, "+
			"because a test didn't finish"), "%s", list[slow].Hint)
	case !canStart && !gateDenied:
		return cli.Hint(errors.New("the agent won't start without the gate"),
			"fix the problem, or set enforcement: userspace")
	case denied >= 0:
		unknown := &cli.Hinted{Err: errTestDenied, Hint: list[denied].Hint}
		if canStart {
			unknown.Code = cli.ExitLeft
		}
		return unknown
	case slices.ContainsFunc(list, func(f agent.Finding) bool { return !f.OK }):
		return &cli.Hinted{Err: errors.New("an optional feature is unavailable, " +
			"but the agent can still run"), Code: cli.ExitLeft, Hint: "see the hints above"}
	}
	return nil
}

// judgeAll returns the error with which doctor --strict exits, or nil.
func judgeAll(list []agent.Finding) error {
	var failed []string
	for _, f := range list {
		if !f.OK {
			failed = append(failed, f.Name)
		}
	}

	if len(failed) == 0 {
		return nil
	}
	err := errors.New("checks failed: " + listing.FirstFew(slices.Compact(failed), ", "))
	return &cli.Hinted{Err: err, Code: cli.ExitLeft, Hint: "see the hints above"}
}

// checkClock says whether the wall clock is synchronized: tokens of providers are valid only for a certain time. It is no failure if the
// kernel does not know, as in many virtual machines.
func checkClock() agent.Finding {
	f := agent.Finding{Name: "clock", OK: true, Detail: "synchronized",
		Hint: "with chrony, set `makestep 1 -1`, or sessions will expire at the wrong time after this host is paused"}
	if state, err := unix.Adjtimex(&unix.Timex{}); err != nil || state == unix.TIME_ERROR {
		f.Untested = true
		f.Detail = "the kernel reports no time service"
		f.Hint = "run a time service such as chrony, unless another system sets the clock; " + f.Hint
	}
	return f
}

// examineAgent returns the problems of the agent on this host, and the results of its own checks. Warnings are what
// an operator may be unable to correct.
func (a *app) examineAgent(ctx context.Context) (list, warnings []agent.Finding) {
	status, err := a.LocalClient().Status(ctx)
	if err != nil {
		return []agent.Finding{notChecked(err)}, nil
	}
	for _, p := range status.Problems {
		f := agent.Finding{Name: p.About, Detail: p.Text, Hint: p.Hint}
		if p.Unverified {
			warnings = append(warnings, f)
		} else if !strings.HasPrefix(p.About, api.AboutUpstream) { // they are tested now
			list = append(list, f)
		}
	}
	for _, p := range status.Limitations {
		warnings = append(warnings, agent.Finding{Name: p.About, Detail: p.Text, Hint: p.Hint})
	}
	checks, err := a.LocalClient().Checks(ctx)
	if err != nil {
		return append(list, notChecked(err)), warnings
	}
	for _, c := range checks {
		list = append(list, agent.Finding(c))
	}
	services, err := a.LocalClient().Services(ctx)
	if err != nil {
		return append(list, notChecked(err)), warnings
	}
	examinePenalties(ctx, list, services)
	return list, warnings
}

// notChecked says why there are no results from inside the agent.
func notChecked(err error) agent.Finding {
	f := agent.Finding{Name: "agent", Detail: "files, names, and upstreams were not checked: " + err.Error(),
		Hint: "see the agent's log: journalctl -u curfew"}
	if e, ok := errors.AsType[*api.Error](err); ok {
		f.Hint = cmp.Or(e.Hint, f.Hint)
	}
	f.Untested = errors.Is(err, fs.ErrPermission)
	return f
}
