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
		Short: "Add, remove, and promote cluster nodes",
		Long: `Add, remove, and promote cluster nodes. To list them, run: curfew nodes
See docs/guides/cluster.md.`,
		Example: `  curfew cluster token                  # on an authority node
  curfew setup --join curfew-join-1.…   # on the new node`,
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
		Short: "Create a token that lets another node join",
		Long: `Create a token that lets another node join. Run this on an authority node, which
the new node will contact to join. Keep the token secret, because anyone can use
it to join until it's used up or expires.

The token is written to standard output, and the command for the new host to
standard error.`,
		Example: `  curfew cluster token
  curfew cluster token --uses 4 --ttl 10m
  curfew cluster token --connector 'web*' --label env=prod --ttl 720h`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if ttl <= 0 || req.Uses < 1 {
				return cli.Usage("--ttl and --uses must be greater than zero")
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
				return cli.Usage("--label only applies to connectors; add --connector NAME")
			}
			return a.memberToken(c, req, replace)
		},
	}
	cmd.Flags().DurationVar(&ttl, "ttl", ttl, "how long the token is valid")
	cmd.Flags().IntVar(&req.Uses, "uses", 1, "how many nodes can join with the token; defaults to 1,000 for connectors")
	cmd.Flags().StringVar(&connector, "connector", "",
		"create a token for connectors with this name; * matches any characters")
	cmd.Flags().StringSliceVar(&labels, "label", nil, "a KEY=VALUE label for those connectors (repeatable)")
	cmd.Flags().BoolVar(&replace, "replace", false, "let a rebuilt host take over the name of a disconnected connector")
	return cmd
}

func (a *app) memberToken(c *cobra.Command, req api.TokenRequest, replace bool) error {
	res, err := a.client().ClusterToken(c.Context(), req)
	if err != nil {
		return err
	}
	if replace {
		fmt.Fprintln(a.Err,
			a.Aim("note: the node will get a new ID; if curfew nodes lists its old one, run: curfew cluster remove ID"))
	}
	if a.JSON() {
		return a.PrintJSON(res)
	}
	fmt.Fprintln(a.Out, res.Token)
	token := "TOKEN" // a script that takes the token must not find it in its log
	if sameOutput(a.Out, a.Err) {
		token = res.Token
	}
	fmt.Fprintf(a.Err, "valid for %s until %s; on the other node, run: curfew agent --join TOKEN\n",
		listing.Count(req.Uses, "node"), res.Expires.Local().Format(time.DateTime))
	_, err = fmt.Fprintf(a.Err, "or set up a new host along with its sshd (this asks who can use it, "+
		"unless you add --allow RULE):\n  curfew setup --join %s --service name=ssh,upstream=127.0.0.1:22,protocol=ssh\n",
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
		Short: "Start a new cluster on a node that is waiting to join one",
		Long: `Start a new cluster on a node that is waiting to join one. Run this on only one
node, because kills don't cross from one cluster to another. On a node that's
already in a cluster, it has no effect.`,
		Example: `  curfew cluster init && curfew cluster token --uses 20`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.changeCluster(c, api.ClusterChange{Init: true}, "this node is in a cluster")
		},
	}
}

func (a *app) newClusterRemoveCmd() *cobra.Command {
	var connector bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Permanently remove a node from the cluster",
		Long: `Permanently remove a node from the cluster. Run this on an authority node. NODE
is a name, an ID, the first 8 digits of an ID, or a connector's name.

The node closes its connections when it learns that it was removed. If another
node doesn't confirm the removal, the exit code is 3; either run the command
again once that node responds, or remove it as well.
See docs/guides/recovery.md.`,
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
				return cli.Usage("%s is a node, so omit --connector", args[0])
			case isNode && !connector && k.Name != "":
				return cli.Usage("both a node and a connector are named %s; use the node's ID or --connector", args[0])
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
				fmt.Fprintln(a.Err, a.Aim("the removed node had the root key; if it was stolen, create a new key with: "+
					"curfew cluster reset"))
			}
			return a.showChange(info, info.Verdict, info.Running, args[0]+" was removed")
		},
	}
	cmd.Flags().BoolVar(&connector, "connector", false, "treat NODE as a connector, even if it's no longer listed")
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for nodes to confirm, up to 1m (default 3s)")
	return cmd
}

func (a *app) newClusterConfirmStoppedCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "confirm-stopped NODE",
		Short: "Clear the warning that a removed node may still be serving users",
		Long: `Clear the warning that a removed node may still be serving users. Run this on an
authority node after you've permanently stopped the removed node's agent or
powered off its host.`,
		Example: `  curfew cluster confirm-stopped node3`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeCluster(c, api.ClusterChange{Stopped: args[0]}, display.Clean(args[0])+
				" is confirmed as stopped")
		},
	}
}

func (a *app) newClusterPromoteCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "promote NODE",
		Short: "Promote a node to an authority node",
		Long: `Promote a node to an authority node, which gives it the cluster's root key. Keep
two or three so that losing one does no harm, but no more than that, because
anyone who steals an authority node can let other nodes in.`,
		Example: `  curfew cluster promote node2`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeCluster(c, api.ClusterChange{Promote: args[0]}, display.Clean(args[0])+
				" is now an authority node")
		},
	}
}

func (a *app) newClusterResetCmd() *cobra.Command {
	var sure bool
	cmd := &cobra.Command{
		Use:   "reset",
		Short: "Create a new root key after an authority node is stolen",
		Long: `Create a new root key after an authority node is stolen or its key is lost. This
node becomes the only node in the cluster and its only authority node, and every
other node must rejoin with a new token. Sessions aren't affected.

Clients that trust the agent by its fingerprint will ask their users to confirm
the new one.`,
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
				a.Warnf("%s", a.Aim("this node may have missed kills and locks; after the reset, "+
					"create the locks again and terminate all sessions, which also kills all jobs on SSH hosts: "+
					"curfew kill --all"))
			}
			fmt.Fprintln(a.Err, "Unless you configured tls, users will be locked out until they confirm a new fingerprint.")
			if !sure {
				fmt.Fprint(a.Err, "All other nodes will have to rejoin. Create a new root key? [yes/no] ")
				if !cli.SaysYes() {
					return cli.Hint(errors.New("nothing was changed"), "to skip the prompt, add --yes")
				}
			}
			return a.changeCluster(c, api.ClusterChange{Reset: true},
				"This node has a new root key; let the other nodes rejoin with: curfew cluster token")
		},
	}
	cmd.Flags().BoolVar(&sure, "yes", false, "don't ask for confirmation")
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
