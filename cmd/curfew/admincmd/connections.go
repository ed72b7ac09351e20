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
	"github.com/curfew-proxy/curfew/internal/report/text"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

func (a *app) newConnectionsCmd() *cobra.Command {
	var f control.ConnectionFilter
	var allNodes, local bool
	var target localTarget
	cmd := &cobra.Command{
		Use:   "connections",
		Short: "List the cluster's live connections, oldest first",
		Long: `List the cluster's live connections, oldest first. SENT and RECEIVED count bytes
from the client's point of view. ACTIVE is the last activity that counts for the
idle timeout, so it excludes heartbeats. If it's marked "(input)", it's the last
input on the user's computer, long statement, or transfer. To close a
connection, run: curfew kill --connection ID

The list includes all connections on this node, plus those on other nodes that
are among the oldest 1,000. A warning tells you if any are missing.

With --all-nodes, the list shows the cluster's oldest 1,000 connections, the
JSON output is an object, and the command fails if a node doesn't respond.

With --local, the command shows this host's kernel state: each session and its
deadline, followed by its sockets. This requires root, and works even if the
agent is hung. The kernel doesn't track services or which two sockets form a
connection.`,
		Example: `  curfew connections --service db
  curfew connections --session 4n6q2x -o json
  curfew connections --local        # the kernel's own list, without the agent`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if local {
				target.named = c.Flags().Changed("run")
				return a.listKernelMap(target, f.Session)
			}
			if _, node := api.SplitService(f.Service); allNodes || node != "" || f.Node != "" {
				return a.listClusterConnections(c.Context(), f)
			}
			return a.listConnections(c.Context(), f)
		},
	}
	cmd.Flags().StringVar(&f.Session, "session", "", "only show this session's connections (ID or ID prefix)")
	cmd.Flags().StringVar(&f.Service, "service", "", "only show connections to this service")
	cmd.Flags().StringVar(&f.Subject, "subject", "", "only show this user's connections ("+subjectHelp+")")
	cmd.Flags().StringVar(&f.Node, "node", "", "only show this node's connections, in the --all-nodes format")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false,
		"always show each connection's node, and fail if a node is missing")

	cmd.Flags().BoolVar(&local, "local", false, "list the sessions and sockets in this host's kernel, without the agent")
	target.addFlags(cmd)
	for _, needsAgent := range []string{"service", "subject", "node", "all-nodes"} {
		cmd.MarkFlagsMutuallyExclusive("local", needsAgent)
	}
	return cmd
}

var connectionColumns = []string{"SESSION", "WHO", "SERVICE", "FROM", "TO", "OPENED", "ACTIVE", "SENT", "RECEIVED", "ID"}

func connectionCells(c api.ConnectionInfo, names cli.Namesakes) []string {
	return []string{c.Session.Short(), names.User(c), c.Service, c.Source.String(),
		cli.Address(c.Upstream.Tuple.Remote), display.Ago(c.Opened), text.Activity(c.KnownActivity()),
		display.Bytes(c.BytesFromClient), display.Bytes(c.BytesFromUpstream), strconv.FormatUint(c.ID, 10)}
}

func (a *app) printConnections(list []api.NodeConnection, withNodes bool) error {
	names := cli.Namesakes{}
	for _, c := range list {
		names.AddConnection(c.ConnectionInfo)
	}

	row := func(node string, cells []string) []string {
		if withNodes {
			return append([]string{node}, cells...)
		}
		return slices.Clone(cells)
	}
	t := cli.NewTable(a.Out, row("NODE", connectionColumns)...)
	for _, c := range list {
		t.Row(row(c.Node, connectionCells(c.ConnectionInfo, names))...)
	}
	return t.Flush()
}

func (a *app) listConnections(ctx context.Context, f control.ConnectionFilter) error {
	found, err := a.findConnections(ctx, f)
	if err != nil {
		return err
	}
	if len(found.Connections) == 0 {
		defer a.suggestNames(ctx, f.Subject)
		defer a.warnOfUnknownService(ctx, f.Service)
	}
	defer a.warnOfMissing(found)
	if a.JSON() {
		return a.PrintJSON(append([]api.NodeConnection{}, found.Connections...)) // "[]", not "null"
	}
	return a.printConnections(found.Connections, found.hasOthers())
}

// warnOfUnknownService explains an empty list for a service that no node has.
func (a *app) warnOfUnknownService(ctx context.Context, wanted string) {
	if wanted == "" {
		return
	}

	services, err := a.client().Services(ctx)
	name, _ := api.SplitService(strings.ToLower(wanted))
	isWanted := func(s api.ServiceInfo) bool { return servicename.Matches(s.Name, name) }
	if err == nil && !slices.ContainsFunc(services, isWanted) {
		a.Warnf("no node has a service named %q; %s", wanted, a.Aim("list them with: curfew services"))
	}
}

// foundConnections has all connections of the agent, and the oldest ones of the other nodes.
type foundConnections struct {
	api.ClusterConnections
	self string // the name of the agent
}

func (f foundConnections) hasOthers() bool {
	return slices.ContainsFunc(f.Connections, func(c api.NodeConnection) bool { return c.Node != f.self })
}

func (a *app) findConnections(ctx context.Context, f control.ConnectionFilter) (found foundConnections, err error) {
	agent := a.client()
	own, err := agent.Connections(ctx, f)
	if err != nil {
		return found, err
	}
	status, err := agent.Status(ctx)
	if err != nil {
		return found, err
	}
	found.self = status.Node

	found.ClusterConnections, err = agent.ClusterConnections(ctx, f, control.Filter{})
	if err != nil || found.Total == len(found.Connections) {
		return found, err
	}

	// The list of the cluster is cut short. That of this node never is.
	found.Connections = slices.DeleteFunc(found.Connections, func(c api.NodeConnection) bool { return c.Node == found.self })
	found.Connections = append(found.Connections, onNode(found.self, own)...)
	slices.SortStableFunc(found.Connections, func(x, y api.NodeConnection) int { return x.Opened.Compare(y.Opened) })
	return found, nil
}

func onNode(node string, connections []api.ConnectionInfo) (list []api.NodeConnection) {
	for _, c := range connections {
		list = append(list, api.NodeConnection{ConnectionInfo: c, Node: node})
	}
	return list
}

func (a *app) warnOfMissing(found foundConnections) {
	if found.Total > len(found.Connections) {
		a.Warnf("showing %d of %d; narrow the list with --subject or --service", len(found.Connections), found.Total)
	}
	if missing := found.Missing(); missing != "" {
		a.Warnf("some connections may be missing: %s", missing)
	}
}

// listClusterConnections prints the connections of all nodes. It returns an error if some nodes are missing.
func (a *app) listClusterConnections(ctx context.Context, f control.ConnectionFilter) error {
	res, err := a.client().ClusterConnections(ctx, f, control.Filter{})
	if err != nil {
		return err
	}
	if a.JSON() {
		err = a.PrintJSON(res)
	} else {
		err = a.printConnections(res.Connections, true)
	}
	if res.Total > len(res.Connections) {
		a.Warnf("showing %d of %d; narrow the list with --subject or --service", len(res.Connections), res.Total)
	}
	if missing := res.Missing(); err == nil && missing != "" {
		err = cli.Hint(fmt.Errorf("some connections may be missing: %s", missing),
			"run `curfew connections`"+phrase.There+", or `curfew nodes` to see why")
	}
	return err
}
