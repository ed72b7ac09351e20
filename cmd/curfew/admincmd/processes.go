// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newProcessesCmd() *cobra.Command {
	var q api.ProcessQuery
	cmd := &cobra.Command{
		Use:   "processes",
		Short: "List the processes that users started over SSH, on all nodes",
		Long: `List the running processes that users started over SSH on all nodes, including
those from sessions that have ended. Only SSH services on an agent's own host
are covered; see docs/guides/ssh.md. The list shows up to 1,000 processes,
without their arguments.

PROGRAM is the name that the process gave itself. SHARED marks containers and
mounts that others may depend on. To kill a user's processes, run:
curfew kill --subject NAME

The exit code is one of:
  0  all nodes that track processes responded, even if the list is empty
  1  a node is stopped or didn't respond, or the agent was unreachable or
     refused the request`,
		Example: `  curfew processes
  curfew processes --subject alice --node db1
  curfew processes -o json | jq -r '.processes[] | select(.uid == 0) | .user'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.listProcesses(c.Context(), q) },
	}

	flags := cmd.Flags()
	flags.StringVar(&q.Subject, "subject", "", "only show this user's processes ("+subjectHelp+")")
	flags.StringVar(&q.Service, "service", "", "only show processes started through this service")
	flags.StringVar(&q.Node, "node", "", "only show processes on this node's host")
	return cmd
}

// listProcesses prints the processes of all nodes. It returns an error if some nodes are missing.
func (a *app) listProcesses(ctx context.Context, q api.ProcessQuery) error {
	list, err := a.client().Processes(ctx, q)
	if err != nil {
		return err
	}

	if a.JSON() {
		err = a.PrintJSON(list)
	} else {
		err = a.printProcesses(list.Processes)
	}
	if err != nil {
		return err
	}

	a.explainProcesses(ctx, q, list)
	if len(list.Silent) > 0 {
		silent := strings.Join(list.Silent, ", ")
		return cli.Hint(fmt.Errorf("some processes may be missing: "+
			"no response from %s", silent), "run `curfew nodes` or `curfew connectors` to see why")
	}
	return nil
}

func (a *app) printProcesses(list []api.Process) error {
	names := cli.Namesakes{}
	for _, p := range list {
		names.Add(p.User, p.Issuer)
	}

	header := []string{"WHO", "NODE", "SERVICE", "SESSION", "PID", "PROGRAM", "UNIX USER", "STARTED"}
	if slices.ContainsFunc(list, func(p api.Process) bool { return p.Shared != "" }) {
		header = append(header, "SHARED")
	}

	t := cli.NewTable(a.Out, header...)
	for _, p := range list {
		cells := []string{p.User + names.Suffix(p.User, p.Issuer), p.Node, p.Service, p.Session.Short(), strconv.Itoa(p.PID),
			p.Program, p.UnixUser, display.Ago(p.Started), killreport.SharedProcesses(p)}
		t.Row(cells[:len(header)]...)
	}
	return t.Flush()
}

// explainProcesses says on standard error why a list is empty, and what it leaves out.
func (a *app) explainProcesses(ctx context.Context, q api.ProcessQuery, list api.ProcessList) {
	note := func(format string, args ...any) { fmt.Fprintln(a.Err, display.Clean(fmt.Sprintf(format, args...))) }
	isEmpty := len(list.Processes) == 0

	switch {
	case isEmpty && len(list.Tracked) == 0 && len(list.Silent) == 0:
		note("note: no service tracks processes, so Curfew can't see what users have started")
		note("hint: only an ssh service on an agent's or a connector's own host can track them; see docs/guides/ssh.md")
		return
	case isEmpty && q.Service != "": // the name may be misspelt
		note("note: no process matches; the services that track processes are: %s", killreport.ShortenNames(list.Tracked))
	case isEmpty && q != api.ProcessQuery{}:
		note("note: no process matches")
		a.suggestNames(ctx, q.Subject)
	case isEmpty && len(list.Tracked) > 0 && len(list.Silent) == 0:
		note("note: found no processes started through %s", killreport.ShortenNames(list.Tracked))
	}

	revoked := killreport.ProcessReport{Survivors: api.Survivors{Revoked: list.Revoked}}
	for _, line := range revoked.Notes(maxListed) {
		note("note: %s", a.Aim(line))
	}
	if len(list.Untracked) > 0 {
		note(`note: not covered, because their processes aren't tracked: %s`, killreport.ShortenNames(list.Untracked))
	}
	if list.Total > len(list.Processes) {
		a.Warnf("showing %d of %d; narrow the list with --subject, --service, or --node", len(list.Processes), list.Total)
	}
	if list.Lost > 0 {
		a.Warnf("the kernel lost track of %d more, which may still be running; see docs/guides/ssh.md", list.Lost)
	}
}
