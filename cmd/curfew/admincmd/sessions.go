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
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func (a *app) newSessionsCmd() *cobra.Command {
	var f listFlags
	cmd := &cobra.Command{
		Use:   "sessions",
		Short: "List, show, and create sessions",
		Long:  "A session is one sign-in by one identity. Without a subcommand, this lists the\nlive sessions.",
		Example: `  curfew sessions
  curfew sessions show 4n6q2x`,
		Args: cli.NoSubcommand,
		RunE: func(c *cobra.Command, _ []string) error { return a.listSessions(c, f) },
	}
	f.register(cmd)
	cmd.AddCommand(a.newSessionsListCmd(), a.newSessionsShowCmd(), a.newSessionsCreateCmd())
	return cmd
}

type listFlags struct {
	all      bool
	subject  string
	allNodes bool
}

func (f *listFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.all, "all", false, "include sessions that ended recently")
	cmd.Flags().StringVar(&f.subject, "subject", "", "only show this user's sessions ("+subjectHelp+")")
	cmd.Flags().BoolVar(&f.allNodes, "all-nodes", false, "with -o json, print an object that also lists the nodes")
}

func (a *app) newSessionsListCmd() *cobra.Command {
	var f listFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List sessions, newest first",
		Long: `List sessions, newest first. ENDS is when the session expires at the latest, and
IDLE is when it expires if there's no activity. CONNECTIONS, SENT, and RECEIVED
cover all nodes in the cluster.`,
		Example: `  curfew sessions list --all
  curfew sessions list --subject alice -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.listSessions(c, f) },
	}
	f.register(cmd)
	return cmd
}

func (a *app) listSessions(c *cobra.Command, f listFlags) error {
	res, err := a.client().ClusterSessions(c.Context(), f.subject, f.all, control.Filter{})
	if err != nil {
		return err
	}
	if len(res.Sessions) == 0 {
		defer a.suggestNames(c.Context(), f.subject)
	}

	if a.JSON() && f.allNodes {
		return a.PrintJSON(res)
	}
	if missing := res.Missing(); missing != "" {
		defer a.Warnf("some connections may be missing: %s", missing)
	}
	list := res.Infos()
	if a.JSON() {
		return a.PrintJSON(list)
	}

	t := cli.NewTable(a.Out, "ID", "WHO", "METHOD", "CREATED", "ENDS", "IDLE", "CONNECTIONS", "SENT", "RECEIVED", "STATE")
	names := cli.NamesakesInSessions(list)
	for _, s := range list {
		ends, idle := display.In(s.Left.Duration()), "-"
		if s.IdleTimeout > 0 {
			idle = display.In(s.IdleLeft.Duration())
		}
		if s.State != api.StateLive {
			ends, idle = "-", "-"
		}
		t.Row(s.ID.Short(), who(s.Identity, names), s.Method, display.Ago(s.Created), ends, idle,
			strconv.Itoa(s.Connections), display.Bytes(s.BytesFromClient), display.Bytes(s.BytesFromUpstream), stateText(s))
	}
	return t.Flush()
}

// who returns the name of the user with the subject, because users can choose their names. --subject takes both.
func who(user session.Identity, names cli.Namesakes) string {
	provider := names.Suffix(user.Label(), user.Issuer)
	if d := user.Label(); d != user.Subject {
		return fmt.Sprintf("%s (%s)", d, user.Subject) + provider
	}
	return user.Subject + provider
}

func stateText(s api.SessionInfo) string {
	if s.Ended != nil {
		return fmt.Sprintf("%s %s", s.Ended.Reason, display.Ago(s.Ended.At))
	}
	return s.State
}

func (a *app) newSessionsShowCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "show SESSION",
		Short: "Show one session and its connections",
		Long: `Show one session and its live connections on all nodes. SESSION is an ID or ID
prefix.`,
		Example: `  curfew sessions show 4n6q2x`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			s, err := a.client().Session(c.Context(), args[0])
			if err != nil {
				return orSubject(err, "sessions", args[0])
			}
			return a.showSession(c.Context(), s)
		},
	}
}

// countConnection adds a connection at another node to a session's counts.
func countConnection(s *api.SessionInfo, c api.ConnectionInfo) {
	s.Connections++
	if s.Services == nil {
		s.Services = map[string]int{}
	}
	s.Services[c.Service]++
	if !slices.Contains(s.Sources, c.Source.Addr()) {
		s.Sources = append(s.Sources, c.Source.Addr())
	}
}

// showSession prints a session, and its connections on all nodes.
func (a *app) showSession(ctx context.Context, s api.SessionInfo) error {
	found, err := a.findConnections(ctx, control.ConnectionFilter{Session: s.ID.String()})
	if err != nil {
		return err
	}
	defer a.warnOfMissing(found)

	for _, c := range found.Connections {
		if c.Node != found.self {
			s.BytesFromClient += c.BytesFromClient
			s.BytesFromUpstream += c.BytesFromUpstream
			s.IdleLeft = max(s.IdleLeft, c.KnownActivity().IdleLeft)
			countConnection(&s, c.ConnectionInfo)
		}
	}
	if a.JSON() {
		return a.PrintJSON(s)
	}

	a.printSession(s)
	if len(found.Connections) == 0 {
		return nil
	}

	fmt.Fprintln(a.Out)
	return a.printConnections(found.Connections, found.hasOthers())
}

func (a *app) printSession(s api.SessionInfo) {
	i := s.Identity
	lines := [][2]string{
		{"session", s.ID.String()},
		{"subject", i.Subject},
		{"issuer", i.Issuer},
		{"name", i.Name},
		{"username", i.UserName},
		{"upn", i.UPN},
		{"email", i.Email},
		{"groups", strings.Join(i.Groups, ", ")},
		{"method", s.Method},
		{"key", s.Key.String()},
		{"addresses", joinText(s.BindAddrs)},
		{"created", cli.When(s.Created)},
		{"deadline", cli.When(s.Deadline)},
		{"state", stateText(s)},
	}
	if len(s.Applications) > 0 {
		lines = append(lines, [2]string{"applications", strings.Join(s.Applications, ", ")})
	}
	if s.Creator != nil {
		lines = append(lines, [2]string{"creator", s.Creator.Label()})
	}
	if s.State == api.StateLive {
		lines = append(lines, [2]string{"expires", display.In(s.Left.Duration())})
		if s.IdleTimeout > 0 {
			lines = append(lines, [2]string{"idle",
				fmt.Sprintf("expires %s without activity", display.In(s.IdleLeft.Duration()))})
		}
	}
	if e := s.Ended; e != nil {
		lines = append(lines, [2]string{"ended by", e.By}, [2]string{"message", e.Message})
	}
	lines = append(lines, [2]string{"sent", display.Bytes(s.BytesFromClient)}, [2]string{"received", display.Bytes(s.BytesFromUpstream)})
	for _, l := range lines {
		if l[1] != "" {
			fmt.Fprintf(a.Out, "%-10s %s\n", l[0]+":", display.Clean(l[1]))
		}
	}
}

// joinText joins the texts of a list.
func joinText[T fmt.Stringer](list []T) string {
	texts := make([]string, len(list))
	for i, v := range list {
		texts[i] = v.String()
	}
	return strings.Join(texts, ", ")
}
