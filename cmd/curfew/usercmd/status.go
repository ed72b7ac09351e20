// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newStatusCmd() *cobra.Command {
	var host, search string
	cmd := &cobra.Command{
		Use:   "status [SERVICE]",
		Short: "Show your session, how to use your services, and the local agent, if any",
		Long: `Show how long your session has left and which services you can use, with a
command for each one. While curfew up is running, the commands use its ports.
Specify SERVICE to see every way to connect to that service, including the JDBC
URL for Java programs.

The output also tells you what resets the idle timeout on this computer: your
keyboard and mouse input, or your applications' traffic. See
docs/reference/idle-detection.md.

If your session has ended, this command prints the reason and exits with code 4.

On an agent's host, root also sees the agent's status and the fingerprint that
users compare the first time they sign in. The exit code is 1 if the agent isn't
ready. On that host, a session that has ended only affects the exit code until
you run curfew logout.`,
		Example: `  curfew status
  curfew status db
  curfew status --search "postgres berlin"
  curfew status -o json | jq .session.left_seconds
  sudo curfew status -o json | jq -r .local_agent.fingerprint`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				return a.serviceStatus(c.Context(), host, args[0])
			}
			return a.status(c.Context(), host, search)
		},
	}
	agentFlag(cmd, &host)
	cmd.Flags().StringVar(&search, "search", "", "list all services with these words in their name, protocol, or nodes")
	return cmd
}

// statusReport is the JSON of status.
type statusReport struct {
	Local    *api.Status     `json:"local_agent,omitempty"` // the agent of this host, for root
	Agent    *client.Address `json:"agent,omitempty"`       // the agent that the user is signed in to
	Session  *api.Session    `json:"session,omitempty"`
	Services []client.Access `json:"services,omitempty"`
	Closed   []client.Access `json:"closed_services,omitempty"`
	Ends     []api.AccessEnd `json:"access_ends,omitempty"`
	NotReady string          `json:"not_ready,omitempty"` // why the node that has answered is not ready
	Idle     *idleRule       `json:"idle,omitempty"`      // absent without an idle timeout

	search string
}

// maxServices is the number of services that the text shows without a search.
const maxServices = 40

func (a *app) status(ctx context.Context, host, search string) error {
	report := statusReport{search: search}
	if host == "" {
		var err error
		if report.Local, err = a.localAgent(ctx); err != nil {
			return err
		}
	}
	err := a.ownSession(ctx, host, &report)
	if report.Local != nil && isNotSignedIn(err) {
		err = nil // an operator needs no session
	}
	if err != nil && report.Local == nil {
		return err
	}
	if err := a.printStatus(report); err != nil {
		return err
	}
	switch {
	case err != nil:
		return err
	case report.Local == nil && report.Session != nil && report.Session.Ended != nil:
		return withExitCode(client.Ended(*report.Session))
	case report.Session != nil && endedOtherwise(*report.Session):
		ended := client.Ended(*report.Session)
		cause, _ := errors.AsType[*api.Error](ended)
		return &cli.Hinted{Err: ended, Code: ended.ExitCode(),
			Hint: cause.Hint + "; to see only the agent, clear the session with `curfew logout`"}
	case report.Local != nil && report.Local.Drain != nil:
		return cli.Hint(errors.New("the agent on this host is draining"), "see what's left: curfew connections --node %s",
			shell.Quote(report.Local.Node))
	case report.Local != nil && !report.Local.Ready:
		return cli.Hint(errors.New("the agent on this host is not ready"), "see its log: journalctl -u curfew")
	}
	return nil
}

// isNotSignedIn reports whether an error only means that the user has no session. A damaged key has a cause.
func isNotSignedIn(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && (e.Code == api.CodeNotFound || e.Code == api.CodeNoCertificate && e.Cause == nil)
}

// localAgent returns the status of the agent of this host, or nil if there is none or the user is not allowed to see it.
func (a *app) localAgent(ctx context.Context) (*api.Status, error) {
	if runtime.GOOS == "windows" && a.Socket == cli.DefaultSocket {
		return nil, nil // no agent runs there, and a missing socket gives no fs.ErrNotExist
	}
	ctx, cancel := context.WithTimeout(ctx, cli.LocalAgentTimeout)
	defer cancel()
	st, err := a.LocalClient().Status(ctx)

	// Root expects the agent's status, and would otherwise only be told to sign in.
	if e, ok := errors.AsType[*api.Error](err); ok && errors.Is(err, fs.ErrPermission) && os.Geteuid() == 0 {
		fmt.Fprintf(a.Err, "note: %s; %s\n", e.Message, e.Hint)
	}

	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	return &st, err
}

// ownSession adds the session of the user, and its services, to a report.
func (a *app) ownSession(ctx context.Context, host string, report *statusReport) error {
	agent, err := a.UserAgent(ctx, host)
	if err != nil {
		return err
	}
	agent = withOneConnection(agent)
	up := askUp(ctx, agent)

	s, err := client.Status(ctx, agent)
	if err != nil {
		return withExitCode(err)
	}
	report.Agent, report.Session = &agent.Address, &s
	if s.Ended != nil {
		a.warnOfAddressesInStatus(ctx, agent, nil)
		return nil
	}

	report.NotReady = agent.NotReady(ctx)
	if report.NotReady != "" {
		fmt.Fprintf(a.Err, "warning: the node serving %s isn't ready (%s); if your connections are refused, "+
			"try again later or contact your administrator\n", agent.Named(), report.NotReady)
	}

	if report.Ends, err = client.AccessEnds(ctx, agent, ""); err != nil {
		return withExitCode(err)
	}
	services, err := accessWith(ctx, agent, up)
	a.warnOfAddressesInStatus(ctx, agent, services)
	if s.IdleTimeout > 0 && len(services) > 0 {
		report.Idle = idleRuleOf(services, client.PresenceFor(ctx, agent), up())
	}
	for _, s := range services {
		switch {
		case !listing.Matches(report.search, s.Name, s.Protocol, s.Host, strings.Join(s.Nodes, " ")):
		case s.Closed:
			report.Closed = append(report.Closed, s)
		default:
			report.Services = append(report.Services, s)
		}
	}
	return err
}

func (a *app) printStatus(r statusReport) error {
	if a.JSON() {
		return a.PrintJSON(r)
	}
	if r.Local != nil {
		a.printAgent(r.Local)
	}
	if r.Session == nil || r.Session.Ended != nil {
		return nil // the error says why
	}
	if r.Local != nil {
		fmt.Fprintln(a.Out)
	}
	s := r.Session
	fmt.Fprintf(a.Out, "%s at %s, session %s\n", display.Clean(s.Identity.Display()), r.Agent, s.ID.Short())
	ends := limitsOf(*s)
	if !s.Unconfirmed || s.Left < s.ConfirmedLeft { // otherwise the notice says when it ends
		ends.IdleLeft = s.Left.Duration()
	}
	fmt.Fprintf(a.Out, "your session %s\n", ends)
	a.printIdleRule(r.Idle)
	a.printAccessEnds(r.Ends)
	a.printClosed(r.Closed)
	a.printOwnGrants(s.Grants, slices.Concat(r.Services, r.Closed))
	a.printNotice(*s)
	switch {
	case r.search == "":
		return a.printServices(*r.Agent, r.Services, maxServices)
	case len(r.Services) == 0 && len(r.Closed) > 0:
		return nil
	case len(r.Services) == 0:
		_, err := fmt.Fprintln(a.Out, "none of your services match")
		return err
	}
	return a.printServices(*r.Agent, r.Services, len(r.Services))
}

func (a *app) printAgent(st *api.Status) {
	ready := "ready"
	if st.Drain != nil {
		ready = "DRAINING"
	} else if !st.Ready {
		ready = "NOT READY"
	}
	fmt.Fprintf(a.Out, "agent %s is %s: %s, %s\n", display.Clean(st.Node), ready, listing.Count(st.Sessions, "session"), listing.Count(st.Connections, "connection"))
	for _, l := range [][2]string{{"version", st.Version}, {"running", "since " + cli.When(st.Started)}, {"address", st.Gateway},
		{"fingerprint", st.Fingerprint.String()}} {
		fmt.Fprintf(a.Out, "%-12s %s\n", l[0]+":", display.Clean(l[1]))
	}
	if f := st.AuthorityFingerprint; f != nil {
		fmt.Fprintf(a.Out, "%-12s %s (for login --fingerprint; stays valid across renewals by this CA)\n", "CA:", f)
	}
	fmt.Fprintf(a.Out, "%-12s %s\n", "last drill:", cli.DescribeDrill(st.Drill))
	if st.Grants > 0 {
		fmt.Fprintf(a.Out, "%-12s %d %s\n", "grants:", st.Grants, a.Aim("active; list them with: curfew grants"))
	}
	for _, p := range st.OldProcesses {
		fmt.Fprintf(a.Out, "%-12s %d, version %s, relaying %s until %s at the latest\n", "old process:", p.PID,
			display.Clean(p.Version), listing.Count(p.Connections, "connection"), cli.When(p.Until))
	}
	for _, p := range st.Problems {
		fmt.Fprintf(a.Out, "%-12s %s\n%-12s hint: %s\n", "problem:", display.Clean(p.String()), "", display.Clean(a.Aim(p.Hint)))
	}
	for _, p := range st.MemberProblems {
		cli.PrintMemberProblem(a.Out, p)
	}
	for _, p := range st.Limitations {
		fmt.Fprintf(a.Out, "%-12s %s\n%-12s hint: %s\n", "warning:", display.Clean(p.String()), "", display.Clean(a.Aim(p.Hint)))
	}
}
