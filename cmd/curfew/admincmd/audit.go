// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// defaultTrail is the directory of the audit trail unless configured otherwise.
const defaultTrail = "/var/lib/curfew/audit"

func (a *app) newAuditCmd() *cobra.Command {
	const actionsInLine = 8

	var actions []string
	for line := range slices.Chunk(api.AuditActions(), actionsInLine) {
		actions = append(actions, strings.Join(line, ", "))
	}

	var q api.AuditSearch
	var period periodFlags
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Search the audit log for who did what, when, and why",
		Long: `Search the audit logs of all nodes, oldest record first. Bursts of connections
and repeated refusals are aggregated.

` + periodHelp + `
--action is one of:
  ` + strings.Join(actions, ",\n  ") + `.`,
		Example: `  curfew audit --since 7d --action kill
  curfew audit --since 2026-03-01 --subject alice
  curfew audit --since 2026-03-03 --until 2026-03-04 --service db --limit 0
  curfew audit --by carol -o json | jq -r '.records[].kill.sessions[]?.subject'`,
		Args: auditArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := a.completeSearch(&q, period); err != nil {
				return err
			}
			return a.searchRecords(c.Context(), q)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&period.since, "since", "24h", "only show records after this time")
	flags.StringVar(&period.until, "until", "", "only show records before this time")
	flags.StringVar(&q.Subject, "subject", "", "only show records about this user (subject, username, or email address)")
	flags.StringVar(&q.By, "by", "", "only show actions by this administrator (any part of the name)")
	flags.StringVar(&q.Action, "action", "", "only show this action")
	flags.StringVar(&q.Service, "service", "", "only show records about this service")
	flags.StringVar(&q.Session, "session", "", "only show records about this session (ID or ID prefix)")
	flags.StringVar(&q.Node, "node", "", "only show records from this node")
	flags.IntVar(&q.Limit, "limit", 1000, "the maximum number of records, keeping the newest (0 for all)")
	cmd.AddCommand(a.newAuditAccessesCmd(), a.newAuditVerifyCmd())
	return cmd
}

// auditArgs refuses all arguments. It knows that somebody who types an action as a command wants --action.
func auditArgs(c *cobra.Command, args []string) error {
	err := cli.NoSubcommand(c, args)
	if err == nil {
		return nil
	}

	for _, action := range api.AuditActions() {
		if args[0] == action || args[0] == action+"s" {
			return cli.Hint(errors.New(err.Error()), "did you mean: curfew audit --action %s", shell.Quote(action))
		}
	}
	return err
}

func (a *app) searchRecords(ctx context.Context, asked api.AuditSearch) error {
	client := a.client()
	fetch := func(q api.AuditSearch) ([]api.AuditRecord, api.SearchStatus, error) {
		page, err := client.AuditRecords(ctx, pageSize(q))
		return page.Records, page.SearchStatus, err
	}

	return runSearch(ctx, a, asked, fetch, searchView[api.AuditRecord]{name: "records", row: auditRow,
		users: auditedUsers, header: []string{"TIME", "NODE", "ACTION", "BY", "WHO", "SERVICE", "FROM", "WHAT"}})
}

func auditedUsers(r *api.AuditRecord) []session.Identity {
	users := []session.Identity{r.User()}
	for _, s := range r.Listed() {
		users = append(users, s.User())
	}
	return users
}

func auditRow(r *api.AuditRecord, people auditedPeople) []string {
	from := ""
	if r.Source.IsValid() {
		from = r.Source.Addr().String()
	}

	service := r.Service
	if r.Services != nil {
		service = listing.FirstFew(*r.Services, ", ")
	}
	return []string{r.Time.Local().Format(time.DateTime), r.Node, r.Action, r.By, auditedWho(r, people), service,
		from, auditedWhat(r)}
}

// auditedWho returns the names of the users in a record.
func auditedWho(r *api.AuditRecord, people auditedPeople) string {
	if r.Lock != nil {
		return r.Lock.Target()
	}
	if r.Kill == nil && r.Sessions == nil {
		return people.label(r.User())
	}
	seen := map[string]bool{}
	var names []string
	for _, s := range r.Listed() {
		if name := people.label(s.User()); !seen[name] {
			seen[name] = true
			names = append(names, name)
		}
	}
	if len(names) == 0 && r.Subject == "" && r.Processes != nil {
		for _, p := range r.Processes.List {
			if !slices.Contains(names, p.User) {
				names = append(names, p.User)
			}
		}
	}
	if len(names) == 0 && r.Kill != nil {
		return cmp.Or(people.label(r.User()), r.Kill.Selected.Subject)
	}
	if len(names) > 3 {
		names = append(names[:3], fmt.Sprintf("%d more", len(names)-3))
	}
	return strings.Join(names, ", ")
}

func auditedWhat(r *api.AuditRecord) string {
	parts := []string{auditedAccount(r), auditedGrants(r.Grants), r.Reason, r.Message, auditedGroups(r)}
	if k := r.Kill; k != nil {
		t := k.Totals()
		parts = append(parts, fmt.Sprintf("%s, %s destroyed, %s", listing.Count(max(k.Ended, len(k.Sessions)), "session"),
			listing.Count(t.Destroyed, "connection"), t.Describe(*r.Judged())))
		if id := k.Selected.Connection; id != 0 {
			parts[len(parts)-1] += fmt.Sprintf(" (kill of connection %d)", id)
		}
		if k.Part > 1 {
			parts[len(parts)-1] += fmt.Sprintf(" (part %d of the same kill)", k.Part)
		}
		if statements := k.Statements().String(); statements != "" {
			parts[len(parts)-1] += "; " + statements
		}
		if k.Unseen != nil {
			parts[len(parts)-1] += "; " + k.Unseen.Text
		}
	} else if r.Verdict != nil {
		parts = append(parts, r.Verdict.String())
	}

	what := strings.Join(nonEmpty(parts), ": ")
	return strings.Join(nonEmpty(append([]string{what}, auditedProcesses(r)...)), "; ")
}

func auditedProcesses(r *api.AuditRecord) []string {
	p := r.Processes
	if p == nil {
		return nil
	}

	report := killreport.ProcessReport{Counts: p.ProcessCounts, List: p.List, Survivors: p.Survivors}
	parts := append([]string{report.Brief()}, report.Notes(1)...)
	if p.Error != "" && r.Verdict == nil { // a verdict has it, too
		parts = append(parts, "processes were not checked: "+p.Error)
	}
	return parts
}

// auditedGroups names the first groups of a sign-in. The JSON has more.
func auditedGroups(r *api.AuditRecord) string {
	const most = 5

	if r.Groups == nil {
		return ""
	}

	return "groups " + listing.FirstOf(*r.Groups, most, len(*r.Groups)+r.GroupsLeftOut)
}

func auditedAccount(r *api.AuditRecord) string {
	switch {
	case r.UpstreamConnection != 0:
		return fmt.Sprintf("as %s, server connection %d", r.Account, r.UpstreamConnection)
	case r.Account != "":
		return "as " + r.Account
	}
	return ""
}

// auditedGrants names the grants that have allowed a connection, or returns "" for nil.
func auditedGrants(grants *[]string) string {
	if grants == nil {
		return ""
	}
	return "via grant " + strings.Join(*grants, ", ")
}

func nonEmpty(texts []string) (list []string) {
	for _, t := range texts {
		if t != "" {
			list = append(list, t)
		}
	}
	return list
}

func (a *app) newAuditVerifyCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check that no audit record on this host was changed, removed, or moved",
		Long: `Verify this host's audit log. This detects any record that was changed, removed,
added, or moved, and reports where.

The last record's hash covers all earlier records. Keep a copy of it on another
host so that you can also tell if someone replaces the whole log. The exit code
is 1 if anything is wrong.`,
		Example: `  sudo curfew audit verify
  sudo curfew audit verify -o json | jq -r .hash`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			show, erase := a.progressLine()
			r, err := trail.Verify(dir, func(read, all int) {
				show(fmt.Sprintf("verifying: file %d of %d", read+1, all))
			})
			erase()

			if _, ok := errors.AsType[*trail.Fault](err); ok {
				return cli.Hint(err, "compare the file with a copy that was sent to another host")
			}
			if err != nil {
				return cli.HintNeedsRoot(err,
					"run this on the agent's host; --dir should match audit.dir in the configuration")
			}
			if a.JSON() {
				return a.PrintJSON(r)
			}
			if r.Last == 0 {
				_, err = fmt.Fprintf(a.Out, "%s has no records, and none are missing\n", dir)
				return err
			}
			_, err = fmt.Fprintf(a.Out, "records %d to %d in %s are intact, from %s to %s\nhash of the last record: %s\n",
				r.First, r.Last, dir, cli.When(r.Since), cli.When(r.Until), r.Hash)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultTrail,
		"the audit log directory; defaults to the running agent's")
	return cmd
}
