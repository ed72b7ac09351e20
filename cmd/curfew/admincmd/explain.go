// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// exitRefused is the exit code of curfew explain for a person who may not connect.
const exitRefused = 6

type explainFlags struct{ subject, source, at, request string }

func (a *app) newExplainCmd() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain SERVICE",
		Short: "Show who can connect to a service, or why a user can't",
		Long: `List the users with a live session who can connect to a service. With --subject,
show each condition and its values, mark the ones that deny access, and show
when access expires. Each node that serves the service gives its own result, and
reports what it can see of direct access that bypasses Curfew. Nothing is
changed or recorded.

--at accepts a duration from now (90m, 2d), a local date and time
("2030-03-01 10:00"), a time of day (the next 22:00), tomorrow (at 0:00),
"tomorrow 9:00", or RFC 3339. It only moves the clock, so the current rules and
claims still apply. For the past, use curfew audit accesses.

The exit code is one of:
  0  the user can connect, or the list is complete
  1  an error, such as an unknown service or name
  3  the result is unknown or incomplete, or it differs between nodes or between
     users with the same name
  6  the user can't connect`,
		Example: `  curfew explain db
  curfew explain db --subject bob
  curfew explain db --subject bob --source 10.1.2.3 --at 22:00
  curfew explain wiki --subject bob --request "POST /admin"`,
		Args: func(c *cobra.Command, args []string) error {
			err := cobra.ExactArgs(1)(c, args)
			if len(args) == 2 {
				return cli.Hint(err, "to ask about a user, run: curfew explain %s --subject %s",
					shell.Quote(args[0]), shell.Quote(args[1]))
			}
			return err
		},
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("subject") && f.subject == "" {
				return cli.Usage("--subject is empty; give a username, email address, or subject")
			}
			return a.explain(c.Context(), args[0], f)
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&f.subject, "subject", "", "the user (username, email address, or subject)")
	flags.StringVar(&f.source, "source", "", "the client's IP address; defaults to that of the session's newest connection")
	flags.StringVar(&f.at, "at", "", "the time of the connection; defaults to now")
	flags.StringVar(&f.request, "request", "", `a request to a web application, such as "GET /admin"`)
	return cmd
}

func (a *app) explain(ctx context.Context, service string, f explainFlags) error {
	q, err := f.query(service, time.Now())
	if err != nil {
		return err
	}
	e, err := a.client().Explain(ctx, q)
	if err != nil {
		return err
	}

	// A plain name can mean the service of the node that is asked. A stand-in's is not the one that the operator means.
	if a.absent != "" && servicename.Host(service) == "" && servicename.Host(e.Service) != "" {
		return &cli.Hinted{Code: cli.ExitLeft,
			Err:  fmt.Errorf("each host has its own %s service, so no single node can explain %s", service, a.absent),
			Hint: "specify a host, such as " + e.Service + "; list them with: curfew services"}
	}

	switch {
	case a.JSON():
		err = a.PrintJSON(e)
	case q.Subject == "":
		err = printPeople(a.Out, &e)
	default:
		err = printExplanation(a.Out, &e)
	}
	if err != nil {
		return err
	}
	if !a.JSON() {
		printWaysAround(a.Out, &e)
	}

	missing := a.warnOfGaps(&e)
	switch {
	case e.Answer == api.AccessRefused:
		return &cli.Hinted{Err: cli.ErrQuiet, Code: exitRefused}
	case e.Answer == api.AccessAllowed, e.Answer == "" && !missing:
		return nil
	}
	return &cli.Hinted{Err: cli.ErrQuiet, Code: cli.ExitLeft}
}

func (f explainFlags) query(service string, now time.Time) (q api.ExplainQuery, err error) {
	q = api.ExplainQuery{Service: service, Subject: f.subject}

	if f.source != "" {
		if q.Source, err = netip.ParseAddr(f.source); err != nil {
			return q, cli.Usage("--source %q: expected an IP address, such as 10.1.2.3", f.source)
		}
	}

	if f.at != "" {
		if q.At, err = parseAt(f.at, now); err != nil {
			return q, cli.Usage("--at %q: %w", f.at, err)
		}
	}

	if f.request != "" {
		words := strings.Fields(f.request)
		if len(words) != 2 || !strings.HasPrefix(words[1], "/") {
			return q, cli.Usage(`--request %q: expected a method and a path, such as "GET /admin"`, f.request)
		}
		q.Method = words[0]
		q.Path = words[1]
	}
	return q, nil
}

// timeOfDay matches a time without a date.
var timeOfDay = lazy.Regexp(`^\s*\d\d?:`)

// parseAt takes the forms of --since, but a plain duration counts forward, and a time of day is the next such time.
func parseAt(text string, now time.Time) (time.Time, error) {
	if d, err := config.ParseDuration(strings.TrimPrefix(text, "+")); err == nil {
		return now.Add(d), nil
	}

	at, err := cli.Since(text, now)
	for err == nil && timeOfDay().MatchString(text) && at.Before(now.Add(-time.Minute)) { // the present minute counts
		at = at.AddDate(0, 0, 1)
	}
	return at, err
}

// warnOfGaps says what an explanation lacks, and reports whether it lacks anything.
func (a *app) warnOfGaps(e *api.Explanation) bool {
	nodes := api.ClusterConnections{Silent: e.Silent, Outdated: e.Outdated}.Missing()
	if nodes != "" {
		a.Warnf("some nodes are missing and may decide differently: %s", nodes)
	}
	if len(e.Stopped) > 0 {
		a.Warnf("stopped and not serving anyone: %s", listing.FirstFew(e.Stopped, ", "))
	}

	for _, n := range e.Nodes {
		if n.Omitted > 0 {
			a.Warnf("%s left out %d of the sessions, because there are too many or the policy "+
				"engine is too slow", n.Node, n.Omitted)
		}
	}

	omits := func(n api.NodeExplanation) bool { return n.Omitted > 0 }
	return nodes != "" || len(e.Nodes) == 0 || slices.ContainsFunc(e.Nodes, omits)
}
