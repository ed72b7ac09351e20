// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newConnectorsCmd() *cobra.Command {
	return &cobra.Command{
		Use:     "connectors [WORD...]",
		Short:   "List the cluster's connectors",
		Long:    "List the cluster's connectors. If you give any words, only rows that contain all\nof them are listed.",
		Example: `  curfew connectors env=prod away`,
		RunE: func(c *cobra.Command, words []string) error {
			list, err := a.client().Connectors(c.Context())
			if err != nil {
				return err
			}
			if list, err = connectorList.search(a, list, connectorCells, words); err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(list)
			}
			t := cli.NewTable(a.Out, "NAME", "STATE", "LABELS", "SERVICES", "NODES", "TOKEN", "VERSION", "ADDRESS", "PROCESSES")
			for _, k := range list {
				t.Row(connectorCells(k)...)
			}
			return t.Flush()
		},
	}
}

var connectorList = searchList{
	noun:   "connector",
	remove: "to remove one, run: curfew cluster remove NAME",
	add:    "to add one, create a token for it: curfew cluster token --connector NAME",
}

func connectorCells(k api.ConnectorInfo) []string {
	state := "connected"
	if len(k.Nodes) == 0 {
		state = "away"
	}
	if !k.AwaySince.IsZero() {
		state += ", last seen " + display.Ago(k.AwaySince)
	}

	address := ""
	if k.Address.IsValid() {
		address = k.Address.String()
	}
	processes := "untracked"
	if k.TracksProcesses {
		processes = "tracked"
	}
	return []string{k.Name, state, dialout.Labels(k.Labels).String(), strings.Join(k.Services, ", "),
		listing.FirstFew(k.Nodes, ", "), k.Token, k.Version, address, processes}
}

// connectorToken is curfew cluster token with --connector.
func (a *app) connectorToken(ctx context.Context, req api.ConnectorTokenRequest, labels []string) error {
	req.Labels = map[string]string{}
	for _, label := range labels {
		key, value, ok := strings.Cut(label, "=")
		if _, twice := req.Labels[key]; twice || !ok {
			return cli.Usage("--label %q: expected KEY=VALUE, with each key used only once", label)
		}
		req.Labels[key] = value
	}
	res, err := a.client().ConnectorToken(ctx, req)
	if err != nil {
		return err
	}
	if a.JSON() {
		return a.PrintJSON(res)
	}
	fmt.Fprintln(a.Out, res.Token)
	_, err = fmt.Fprintf(a.Err, "valid until %s; on the host, run: %s\n%s\n", res.Expires.Local().Format(time.DateTime),
		connectorCommand(res.Upstreams), a.Aim("to withdraw it early, run: curfew cluster withdraw "+shell.Quote(res.ID)))
	return err
}

// connectorCommand returns the command that starts a connector. Without upstreams, sshd serves as an example.
func connectorCommand(upstreams *[]string) string {
	if upstreams == nil {
		upstreams = &[]string{"127.0.0.1:22"}
	}

	var command strings.Builder
	command.WriteString("curfew connector --join TOKEN")
	for _, upstream := range *upstreams {
		command.WriteString(" --allow " + shell.Quote(display.Clean(upstream)))
	}
	return command.String()
}

func (a *app) newClusterWithdrawCmd() *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use:   "withdraw TOKEN",
		Short: "Stop any more connectors from joining with a token",
		Long: `Stop any more connectors from joining with a token. Run this on an authority
node, and pass either the token or its ID.`,
		Example: `  curfew cluster withdraw 5f0c9a1e7b3d42c68a91e0d4b7f2c356`,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			done := "The token was withdrawn; connectors that already joined aren't affected"
			if remove {
				done = "The token was withdrawn, and its connectors were removed"
			}
			return a.revokeConnector(c.Context(), api.ConnectorRevocation{Token: args[0], WithConnectors: remove}, done)
		},
	}
	cmd.Flags().BoolVar(&remove, "remove", false, "also remove all connectors that joined with the token")
	return cmd
}

// findConnector returns the connector with a name, or a zero value.
func (a *app) findConnector(ctx context.Context, name string) api.ConnectorInfo {
	list, _ := a.client().Connectors(ctx) // the removal of a node then reports the name as unknown
	for _, k := range list {
		if strings.EqualFold(k.Name, name) {
			return k
		}
	}
	return api.ConnectorInfo{}
}

// removeConnector removes all connectors with a name. Listed is the result of findConnector.
func (a *app) removeConnector(ctx context.Context, name string, listed api.ConnectorInfo, wait time.Duration) error {
	req := api.ConnectorRevocation{Name: name, Timeout: api.Seconds(wait)}
	if listed.Name == "" {
		return a.revokeConnector(ctx, req,
			"No connector named "+display.Clean(name)+
				" is listed; any earlier certificate with that name will now be refused")
	}
	return a.revokeConnector(ctx, req,
		"Connector "+display.Clean(name)+
			" was removed; if its token was also stolen, see: curfew cluster withdraw --help")
}

func (a *app) revokeConnector(ctx context.Context, req api.ConnectorRevocation, done string) error {
	res, err := a.client().RevokeConnector(ctx, req)
	if api.ExceptVerdict(err) != nil {
		return err
	}
	if res.Verdict == nil {
		return errors.New("the agent's response has no verdict; upgrade the agent and run the command again")
	}
	return a.showChange(res, res.Verdict, res.Running, done)
}
