// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/internal/namesakes"
	"github.com/curfew-proxy/curfew/cmd/text"
)

func (a *app) newConnectionsCmd() *cobra.Command {
	var f control.ConnectionFilter
	var allNodes bool
	cmd := &cobra.Command{
		Use:   "connections",
		Short: "List the live connections of this node, oldest first",
		Long: `List the live connections of this node, oldest first. SENT and RECEIVED
count the bytes of the client. To end one: curfew kill --connection ID

With --all-nodes, it lists the oldest 1,000 connections of the whole cluster. It fails
after the list if a node does not answer or is too old.`,
		Example: `  curfew connections --service db
  curfew connections --session 4n6q2x -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if _, node := api.SplitService(f.Service); allNodes || node != "" || f.Node != "" {
				return a.listClusterConnections(c.Context(), f)
			}
			list, err := a.client().Connections(c.Context(), f)
			if err != nil {
				return err
			}
			if a.json() {
				return a.printJSON(list)
			}
			return a.printConnections(list)
		},
	}
	cmd.Flags().StringVar(&f.Session, "session", "", "only those of this session (its ID or the beginning of it)")
	cmd.Flags().StringVar(&f.Service, "service", "", "only those to this service")
	cmd.Flags().StringVar(&f.Subject, "subject", "", "only those of this user: "+subjectHelp)
	cmd.Flags().StringVar(&f.Node, "node", "", "those of this node, in the format of --all-nodes")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "also those of the other nodes of the cluster")
	return cmd
}

var connectionColumns = []string{"SESSION", "WHO", "SERVICE", "FROM", "TO", "OPENED", "ACTIVE", "SENT", "RECEIVED", "ID"}

func connectionCells(c api.ConnectionInfo, names namesakes.Index) []string {
	return []string{c.Session.Short(), names.User(c), c.Service, c.Source.String(),
		address(c.Upstream.Tuple.Remote), text.Ago(c.Opened), text.Ago(c.LastActive),
		text.Bytes(c.BytesFromClient), text.Bytes(c.BytesFromUpstream), strconv.FormatUint(c.ID, 10)}
}

func (a *app) printConnections(list []api.ConnectionInfo) error {
	names := namesakes.Index{}
	for _, c := range list {
		names.AddConnection(c)
	}
	t := newTable(a.out, connectionColumns...)
	for _, c := range list {
		t.row(connectionCells(c, names)...)
	}
	return t.flush()
}

// listClusterConnections prints the connections of all nodes. It returns an error if some nodes are missing.
func (a *app) listClusterConnections(ctx context.Context, f control.ConnectionFilter) error {
	res, err := a.client().ClusterConnections(ctx, f, control.Filter{})
	if err != nil {
		return err
	}
	if a.json() {
		err = a.printJSON(res)
	} else {
		names := namesakes.Index{}
		for _, c := range res.Connections {
			names.AddConnection(c.ConnectionInfo)
		}
		t := newTable(a.out, append([]string{"NODE"}, connectionColumns...)...)
		for _, c := range res.Connections {
			t.row(append([]string{c.Node}, connectionCells(c.ConnectionInfo, names)...)...)
		}
		err = t.flush()
	}
	if res.Total > len(res.Connections) {
		a.warnf("these are %d of %d; choose fewer with --subject or --service", len(res.Connections), res.Total)
	}
	if missing := res.Missing(); err == nil && missing != "" {
		err = hint(fmt.Errorf("some connections may be missing: %s", missing), "run `curfew connections` there")
	}
	return err
}
