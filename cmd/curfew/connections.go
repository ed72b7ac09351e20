// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/text"
)

func (a *app) newConnectionsCmd() *cobra.Command {
	var f control.ConnectionFilter
	cmd := &cobra.Command{
		Use:   "connections",
		Short: "List the live connections of this node, oldest first",
		Long: `List the live connections of this node, oldest first. SENT and RECEIVED
count the bytes of the client. With -o json, the output has the addresses and socket
cookies of both sides.`,
		Example: `  curfew connections --service db
  curfew connections --session 4n6q2x -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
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
	return cmd
}

func (a *app) printConnections(list []api.ConnectionInfo) error {
	t := newTable(a.out, "SESSION", "WHO", "SERVICE", "FROM", "TO", "OPENED", "ACTIVE", "SENT", "RECEIVED")
	for _, c := range list {
		t.row(c.Session.Short(), cmp.Or(c.User, c.Subject), c.Service, c.Source.String(), c.Upstream.Tuple.Remote.String(),
			text.Ago(c.Opened), text.Ago(c.LastActive), text.Bytes(c.BytesFromClient), text.Bytes(c.BytesFromUpstream))
	}
	return t.flush()
}
