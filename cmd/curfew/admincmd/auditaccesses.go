// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (a *app) newAuditAccessesCmd() *cobra.Command {
	var q api.AuditSearch
	var period periodFlags
	var asCSV bool
	cmd := &cobra.Command{
		Use:   "accesses",
		Short: "List who was connected to which service, and when",
		Long: `List who was connected to which service across all nodes, when, and how each
access ended. The list includes accesses that started before the period or are
still open.

` + periodHelp + `

Warnings explain what the results may be missing. The exit code is 1 if a node's
accesses are missing, for example because it's unreachable.`,
		Example: `  curfew audit accesses --service db --since 2026-03-03 --until 2026-03-04
  curfew audit accesses --subject alice --since 30d --csv > alice.csv
  curfew audit accesses -o json | jq -r '.accesses[] | select(.ended == "open") | .subject'`,
		Args: accessesArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if asCSV && a.JSON() {
				return cli.Usage("use either --csv or -o json, not both")
			}
			if err := a.completeSearch(&q, period); err != nil {
				return err
			}
			return a.searchAccesses(c.Context(), q, asCSV)
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&period.since, "since", "24h", "the start of the period")
	flags.StringVar(&period.until, "until", "", "the end of the period (exclusive)")
	flags.StringVar(&q.Subject, "subject", "", "only show this user (subject, username, or email address)")
	flags.StringVar(&q.Service, "service", "", "only show this service")
	flags.StringVar(&q.Node, "node", "", "only show this node")
	flags.IntVar(&q.Limit, "limit", 0, "the maximum number of accesses, keeping the newest (0 for all)")
	flags.BoolVar(&asCSV, "csv", false, "print CSV for a spreadsheet")
	return cmd
}

// accessesArgs refuses all arguments, and says how to select a service or a user.
func accessesArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return cli.Hint(errors.New(c.CommandPath()+" takes no arguments"),
		"did you mean --service %[1]s or --subject %[1]s?", args[0])
}

func (a *app) searchAccesses(ctx context.Context, q api.AuditSearch, asCSV bool) error {
	client := a.client()
	fetch := func(q api.AuditSearch) ([]api.AuditedAccess, api.SearchStatus, error) {
		page, err := client.AuditAccesses(ctx, pageSize(q))
		return page.Accesses, page.SearchStatus, err
	}

	view := searchView[api.AuditedAccess]{name: "accesses", row: accessRow,
		users:  func(x *api.AuditedAccess) []session.Identity { return []session.Identity{x.User()} },
		header: []string{"WHO", "SERVICE", "ACCOUNT", "NODE", "FROM", "TO", "CONNECTIONS", "ENDED"}}
	if asCSV {
		view.csv = true
		view.row = accessCSVRow
		view.header = []string{"person", "service", "account", "node", "from", "to", "ended", "connections", "note",
			"subject", "issuer", "email", "source", "session", "grants"}
	}
	return runSearch(ctx, a, q, fetch, view)
}

func accessRow(x *api.AuditedAccess, people auditedPeople) []string {
	ended := x.Ended
	if note := accessNote(x, time.DateTime); note != "" {
		ended += " (" + note + ")"
	}

	service := strings.TrimSpace(x.Service + " " + auditedGrants(x.Grants))
	return []string{people.label(x.User()), service, x.Account, x.Node, localTime(x.From, time.DateTime),
		localTime(x.To, time.DateTime), strconv.Itoa(x.Connections), ended}
}

func accessCSVRow(x *api.AuditedAccess, _ auditedPeople) []string {
	source := ""
	if x.Source.IsValid() {
		source = x.Source.String()
	}

	grants := ""
	if x.Grants != nil {
		grants = strings.Join(*x.Grants, ", ")
	}

	cell := spreadsheetText
	return []string{cell(x.User().Label()), cell(x.Service), cell(x.Account), cell(x.Node),
		localTime(x.From, time.RFC3339), localTime(x.To, time.RFC3339), cell(x.Ended), strconv.Itoa(x.Connections),
		cell(accessNote(x, time.RFC3339)), cell(x.Subject), cell(x.Issuer), cell(x.Email), cell(source),
		cell(x.Session.String()), cell(grants)}
}

// accessNote says what the trail does not know about an access.
func accessNote(x *api.AuditedAccess, layout string) string {
	var notes []string
	if x.FromUnknown {
		notes = append(notes, "start not recorded")
	}
	if x.Ended == api.AccessEndUnknown {
		notes = append(notes, "last seen "+localTime(x.LastSeen, layout))
	}
	if !x.EndedBy.IsZero() {
		notes = append(notes, "ended by "+localTime(x.EndedBy, layout)+": "+x.Limit)
	}
	if x.Summed {
		notes = append(notes, "may include pauses")
	}
	return strings.Join(notes, ", ")
}

// localTime formats a time in the local zone, or returns "" for the zero time.
func localTime(t time.Time, layout string) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format(layout)
}
