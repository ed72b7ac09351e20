// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newClusterCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Change the members of the cluster",
		Long: `Change the members of the cluster. List its nodes with: curfew nodes.
See docs/guides/cluster.md.`,
		Example: `  curfew cluster token                  # on an authority
  curfew setup --join curfew-join-1.…   # on the next one`,
		Args: cli.NoSubcommand,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.AddCommand(a.newClusterTokenCmd(), a.newClusterRemoveCmd(), a.newClusterPromoteCmd(), a.newClusterResetCmd())
	cmd.AddCommand(a.newClusterInitCmd(), a.newClusterWithdrawCmd(), a.newClusterConfirmStoppedCmd())
	return cmd
}

func (a *app) newClusterTokenCmd() *cobra.Command {
	var req api.TokenRequest
	var replace bool
	var connector string
	var labels []string
	ttl := time.Hour
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Make a token that lets another node join",
		Long: `Make a token that lets another node join. Run this on an authority. The new node joins at
this one. The token is a secret: it lets anybody join until it is used up or has expired.

The token goes to standard output, and the command for a new host to standard error.`,
		Example: `  curfew cluster token
  curfew cluster token --uses 4 --ttl 10m
  curfew cluster token --connector 'web*' --label env=prod --ttl 720h`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if ttl <= 0 || req.Uses < 1 {
				return cli.Usage("--ttl and --uses must be above zero")
			}
			req.TTL = api.Seconds(ttl)
			if c.Flags().Changed("connector") {
				if !c.Flags().Changed("uses") {
					req.Uses = 0
				}
				return a.connectorToken(c.Context(),
					api.ConnectorTokenRequest{Name: connector, TTL: req.TTL, Uses: req.Uses, Replace: replace}, labels)
			}
			if len(labels) > 0 {
				return cli.Usage("--label is for connectors: add --connector NAME")
			}
			return a.memberToken(c, req, replace)
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttl, "how long the token is valid")
	cmd.Flags().IntVar(&req.Uses, "uses", 1, "how many nodes may join with it; connectors: 1,000 unless given")
	cmd.Flags().StringVar(&connector, "connector", "", "make it for connectors with this name; * stands for any characters")
	cmd.Flags().StringSliceVar(&labels, "label", nil, "a KEY=VALUE of those connectors; repeatable")
	cmd.Flags().BoolVar(&replace, "replace", false, "let a rebuilt host take the name of a connector that is away")
	return cmd
}

func (a *app) memberToken(c *cobra.Command, req api.TokenRequest, replace bool) error {
	res, err := a.client().ClusterToken(c.Context(), req)
	if err != nil {
		return err
	}
	if replace {
		fmt.Fprintln(a.Err,
			a.Aim("note: the node gets a new ID; if curfew nodes lists its old one, run: curfew cluster remove ID"))
	}
	if a.JSON() {
		return a.PrintJSON(res)
	}
	fmt.Fprintln(a.Out, res.Token)
	token := "TOKEN" // a script that takes the token must not find it in its log
	if sameOutput(a.Out, a.Err) {
		token = res.Token
	}
	fmt.Fprintf(a.Err, "valid for %s until %s; on the other node: curfew agent --join TOKEN\n",
		listing.Count(req.Uses, "node"), res.Expires.Local().Format(time.DateTime))
	_, err = fmt.Fprintf(a.Err, "or set up a new host with its sshd; this asks who may use it, unless you add --allow RULE:\n"+
		"  curfew setup --join %s --service name=ssh,upstream=127.0.0.1:22,protocol=ssh\n",
		shell.Quote(token))
	return err
}

// sameOutput reports whether two outputs go to one place, such as a terminal.
func sameOutput(a, b io.Writer) bool {
	stat := func(w io.Writer) (info os.FileInfo) {
		if f, ok := w.(*os.File); ok {
			info, _ = f.Stat() // nil after an error
		}
		return info
	}
	return os.SameFile(stat(a), stat(b))
}

func (a *app) newClusterInitCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "init",
		Short: "Make a node that waits to join the first of a new cluster",
		Long: `Make a node that waits to join the first of a new cluster. Run this on one node only:
kills do not cross from one cluster to another. On a member, it changes nothing.`,
		Example: `  curfew cluster init && curfew cluster token --uses 20`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.changeCluster(c, api.ClusterChange{Init: true}, "this node is a member of a cluster")
		},
	}
}

func (a *app) newClusterRemoveCmd() *cobra.Command {
	var connector bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster for good",
		Long: `Remove a node from the cluster for good. Run this on an authority. NODE is a name, an ID,
the first 8 digits of an ID, or the name of a connector.

The node ends its connections when it learns of this. If a member has not confirmed the
removal, the exit code is 3: repeat the command when it answers, or remove it, too.
See docs/guides/lost-node.md.`,
		Example: `  curfew cluster remove node3`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkPositive(c, map[string]time.Duration{"wait": wait}); err != nil {
				return err
			}

			before, err := a.client().Nodes(c.Context())
			if err != nil {
				return err
			}
			isNode := slices.ContainsFunc(before.Nodes, func(n api.NodeInfo) bool {
				return n.State != api.NodeRemoved && (strings.EqualFold(n.Name, args[0]) ||
					len(args[0]) >= 8 && strings.HasPrefix(n.ID, args[0]))
			})
			switch k := a.findConnector(c.Context(), args[0]); {
			case isNode && connector && k.Name == "":
				return cli.Usage("%s is a node: leave out --connector", args[0])
			case isNode && !connector && k.Name != "":
				return cli.Usage("both a node and a connector are called %s: give the node's ID, or --connector", args[0])
			case connector || k.Name != "":
				return a.removeConnector(c.Context(), args[0], k, wait)
			}

			change := api.ClusterChange{Remove: args[0], Timeout: api.Seconds(wait)}
			info, err := a.client().ChangeClusterWithVerdict(c.Context(), change)
			if err != nil {
				return err
			}

			if slices.ContainsFunc(before.Nodes, func(n api.NodeInfo) bool {
				return n.Role == api.RoleAuthority && (n.Name == args[0] || strings.HasPrefix(n.ID, args[0]))
			}) {
				fmt.Fprintln(a.Err, a.Aim("it had the root key: if it was stolen, make a new one with: curfew cluster reset"))
			}
			return a.showChange(info, info.Verdict, info.Running, args[0]+" is removed")
		},
	}
	cmd.Flags().BoolVar(&connector, "connector", false, "NODE is a connector, also one that is no longer listed")
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long the members may take to confirm, up to 1m (default 3s)")
	return cmd
}

func (a *app) newClusterConfirmStoppedCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "confirm-stopped NODE",
		Short: "End the warning that a removed node may still serve",
		Long: `End the warning that a removed node may still serve. Run this on an authority, after you
have stopped the node's agent for good, or switched its host off.`,
		Example: `  curfew cluster confirm-stopped node3`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeCluster(c, api.ClusterChange{Stopped: args[0]}, display.Clean(args[0])+" counts as stopped")
		},
	}
}

func (a *app) newClusterPromoteCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "promote NODE",
		Short: "Make a node an authority",
		Long: `Make a node an authority: it gets the root key of the cluster. Have two or three, so that
the loss of one does no harm. Do not have more, because the thief of an authority can let
other nodes in.`,
		Example: `  curfew cluster promote node2`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeCluster(c, api.ClusterChange{Promote: args[0]}, display.Clean(args[0])+" is an authority")
		},
	}
}

func (a *app) newClusterResetCmd() *cobra.Command {
	var sure bool
	cmd := &cobra.Command{
		Use:   "reset",
		Short: "Make a new root key, after an authority was stolen",
		Long: `Make a new root key, after an authority was stolen or its key was lost. This node becomes
the only member and the only authority. Every other node has to join again with a new
token. Sessions stay.

Clients that know the gateway by its fingerprint ask their users to confirm the new one.`,
		Example: `  curfew cluster reset
  curfew cluster token --uses 4    # for the other nodes`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if list, _ := a.client().Connectors(c.Context()); len(list) > 0 { // the reset reports any error
				fmt.Fprintln(a.Err, "These connectors will trust the old root until you restart them with a new token:")
				for _, k := range list {
					fmt.Fprintln(a.Err, " ", display.Clean(k.Name))
				}
			}
			if nodes, err := a.client().Nodes(c.Context()); err == nil && (!nodes.Ready || !nodes.Majority) {
				a.Warnf("%s", a.Aim("this node may have missed kills and locks; after the reset, repeat the locks, "+
					"and end all sessions, and so all jobs on SSH hosts, with: curfew kill --all"))
			}
			fmt.Fprintln(a.Err, "Unless you have set tls, users are locked out until they confirm a new fingerprint.")
			if !sure {
				fmt.Fprint(a.Err, "All other nodes will have to join again. Make a new root key? [yes/no] ")
				if !cli.SaysYes() {
					return cli.Hint(errors.New("nothing was changed"), "to answer in advance, add --yes")
				}
			}
			return a.changeCluster(c, api.ClusterChange{Reset: true},
				"This node has a new root key; let the others join again with: curfew cluster token")
		},
	}
	cmd.Flags().BoolVar(&sure, "yes", false, "do not ask")
	return cmd
}

func (a *app) changeCluster(c *cobra.Command, change api.ClusterChange, done string) error {
	info, err := a.client().ChangeClusterWithVerdict(c.Context(), change)
	if err != nil {
		return err
	}
	return a.showChange(info, info.Verdict, info.Running, done)
}

// showChange prints the answer to a change of the cluster. Only removals have a verdict and statements. What follows
// a semicolon in done becomes the verdict's second sentence.
func (a *app) showChange(answer any, verdict *api.Verdict, running []api.RunningStatement, done string) (err error) {
	if a.JSON() {
		err = a.PrintJSON(answer)
	}
	if verdict == nil {
		a.Say(done)
		return err
	}

	words := killreport.VerdictText{Doubt: killreport.RemovalDoubt, Partial: done}
	words.Done, words.After, _ = strings.Cut(done, "; ")
	return cmp.Or(a.ShowVerdict(killreport.Of(*verdict, words, running...)), err)
}
