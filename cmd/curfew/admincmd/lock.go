// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

const (
	subjectHelp = "subject, username, or email address"
	waitHelp    = "how long to wait for other nodes to respond (default 5s)"
)

func (a *app) newLockCmd() *cobra.Command {
	var req api.LockRequest
	var length, wait time.Duration
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "lock (--subject NAME | --group NAME) --reason TEXT",
		Short: "Terminate a user's or group's sessions and refuse new ones",
		Long: `Terminate a user's or group's sessions as kill does, and refuse all new ones
until you run curfew unlock. The user doesn't have to be signed in, and can't
escape the lock by being renamed. This also terminates their processes on the
agent's own SSH host.

The exit code is one of:
  0  every node that can serve users stored the lock, and nothing is left
  3  access may continue, for the same reasons as after a kill; or you have too
     many locks, so the sessions were terminated without a new one
  7  the lock was created, but it matches no known user, program, or group
     member; accept this code to lock someone before their first sign-in`,
		Example: `  curfew lock --subject alice@example.com --reason "laptop stolen"
  curfew lock --group contractors --for 7d --reason "contract ended"`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			switch {
			case (req.Subject == "") == (req.Group == ""):
				return cli.Usage("specify either --subject or --group")
			case strings.TrimSpace(req.Reason) == "":
				return cli.Usage("a lock requires --reason, for the user and for whoever lifts it")
			}
			if err := checkPositive(c, map[string]time.Duration{"for": length, "wait": wait}); err != nil {
				return err
			}
			req.For, req.Timeout = api.Seconds(length), api.Seconds(wait)
			kill := req.Kill()
			kill.DryRun = dryRun
			return a.kill(c.Context(), kill, false, localTarget{})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&req.Subject, "subject", "", "the user to lock out ("+subjectHelp+")")
	flags.StringVar(&req.Group, "group", "", "lock out everyone in this group")
	flags.DurationVar(&length, "for", 0, "how long the lock lasts, up to 365d (default: until it's lifted)")
	flags.StringVar(&req.Reason, "reason", "", "the reason, for users and the audit log")
	flags.BoolVar(&dryRun, "dry-run", false, "only show what would be terminated")
	flags.DurationVar(&wait, "wait", 0, waitHelp)
	a.addVerboseFlag(cmd)
	return cmd
}

// checkPositive refuses durations that are set, but not above zero. It takes them by the names of their flags.
func checkPositive(c *cobra.Command, durations map[string]time.Duration) error {
	for flag, d := range durations {
		if d <= 0 && c.Flags().Changed(flag) {
			return cli.Usage("--%s must be greater than zero", flag)
		}
	}
	return nil
}

func (a *app) newUnlockCmd() *cobra.Command {
	var req api.UnlockRequest
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "unlock (LOCK | --subject NAME | --group NAME)",
		Short: "Lift locks",
		Long: `Lift a lock by its ID, or lift all of this node's known locks on a user or
group. Sessions aren't restored, so users must reauthenticate.

The exit code is one of:
  0  every node that can serve users lifted the locks
  1  there is no such lock
  3  a node didn't respond, and will keep the locks until it recovers`,
		Example: `  curfew unlock --subject alice@example.com --reason "new laptop"
  curfew unlock 7kq2m4xw9c3d`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				req.ID = args[0]
			}
			if all := req.ID + req.Subject + req.Group; all == "" || all != req.ID && all != req.Subject && all != req.Group {
				return cli.Usage("specify exactly one of a lock ID, --subject, or --group")
			}
			if err := checkPositive(c, map[string]time.Duration{"wait": wait}); err != nil {
				return err
			}
			req.Timeout = api.Seconds(wait)
			res, err := a.client().Unlock(c.Context(), req)
			if api.ExceptVerdict(err) != nil {
				return err
			}
			return a.printUnlock(req, res)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&req.Subject, "subject", "", "lift the locks on this user ("+subjectHelp+")")
	flags.StringVar(&req.Group, "group", "", "lift the locks on this group")
	flags.StringVar(&req.Reason, "reason", "", "the reason, for the audit log")
	flags.DurationVar(&wait, "wait", 0, waitHelp)
	return cmd
}

func (a *app) printUnlock(req api.UnlockRequest, res api.UnlockResult) (err error) {
	if a.JSON() {
		err = a.PrintJSON(res)
	}

	report := killreport.OfUnlock(res, unlockVerdict(req, res), lockedWho)
	return cmp.Or(a.ShowVerdict(report), err)
}

// unlockVerdict returns the verdict on an unlock, with the command that repeats it on a silent node.
func unlockVerdict(req api.UnlockRequest, res api.UnlockResult) api.Verdict {
	verdict := res.Judged()
	for i, p := range verdict.Problems {
		if p.Kind == api.ProblemNodeSilent {
			verdict.Problems[i].Hint = "the node will lift the locks when it recovers; to lift them now, run this " +
				phrase.OnThatNode + ": " + unlockCommand(req) + cli.Option("reason", req.Reason)
		}
	}
	return verdict
}

func unlockCommand(req api.UnlockRequest) string {
	switch {
	case req.Subject != "":
		return "curfew unlock" + cli.Option("subject", req.Subject)
	case req.Group != "":
		return "curfew unlock" + cli.Option("group", req.Group)
	}
	return "curfew unlock " + shell.Quote(req.ID)
}

func (a *app) newLocksCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "locks",
		Short: "List active locks, oldest first",
		Long: `List active locks, oldest first. SUBJECTS are the users who stay locked out
under any name. A lock without subjects applies to its name or group.`,
		Example: `  curfew locks`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := a.client().Locks(c.Context())
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(list)
			}
			t := cli.NewTable(a.Out, "ID", "WHO", "SUBJECTS", "CREATED", "ENDS", "BY", "REASON")
			names := cli.NamesakesInLocks(list)
			for _, l := range list {
				ends := "when lifted"
				if !l.Expires.IsZero() {
					ends = display.In(time.Until(l.Expires))
				}
				t.Row(l.ID, names.Target(&l), lockedSubjects(&l, names), display.Ago(l.Created), ends, l.By, l.Reason)
			}
			return t.Flush()
		},
	}
}

func lockedSubjects(l *api.Lock, names cli.Namesakes) string {
	subjects := make([]string, len(l.Users))
	for i, u := range l.Users {
		subjects[i] = u.Subject + names.Suffix(u.Label(), u.Issuer)
	}
	slices.Sort(subjects)
	return strings.Join(slices.Compact(subjects), ", ") // two issuers can have the same subject
}

// printLock prints the lock that a kill has made.
func (a *app) printLock(l *api.Lock) {
	until := ""
	if !l.Expires.IsZero() {
		until = " until " + cli.When(l.Expires)
	}
	fmt.Fprintln(a.Out, display.Clean("locked "+lockedWho(l)+until+a.Aim("; to lift the lock, run: curfew unlock "+l.ID)))
}

// lockedWho returns the target of a lock, with its subjects if they differ from that.
func lockedWho(l *api.Lock) string {
	who := l.Target()
	if subjects := lockedSubjects(l, cli.NamesakesInLocks([]api.Lock{*l})); subjects != "" && subjects != who {
		who += " (" + subjects + ")"
	}
	return who
}
