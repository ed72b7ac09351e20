// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newNodesCmd() *cobra.Command {
	var links bool
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the cluster's nodes, as seen from this node",
		Long: `List the cluster's nodes, as seen from this node. STATE is one of:

  ready      the node accepts users
  not ready  the node responds but is refusing users, because it hasn't synced
             its sessions with enough nodes since it started, or it was removed
  suspect    the node stopped responding
  dead       the node hasn't responded for some time
  left       the node was shut down cleanly; a warning tells you if this makes
             kills exit with code 3
  removed    an administrator removed the node within the last day

ENFORCES shows whether the node closes connections in the kernel or only in user
space. CERTIFICATE is the day its certificate expires. The last drill and any
problems on any node are shown after the list.

With --links, the list shows the links between this node and the others. WALL is
how far ahead a node's wall clock is. CLOCK is the maximum error when deadlines
are converted from one clock to the other. COMPARED is when the two nodes last
compared their sessions. WAITING counts messages that the node hasn't
acknowledged.

The exit code is 0 if this node and every node that hasn't left are responding
and form a majority, and 1 otherwise.`,
		Example: `  curfew nodes
  curfew nodes --links
  curfew nodes -o json | jq -r '.nodes[] | select(.ready | not) | .name'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			info, err := a.client().Nodes(c.Context())
			if err != nil {
				return err
			}
			if a.JSON() {
				if err := a.PrintJSON(info); err != nil {
					return err
				}
			} else if err := a.printNodes(info, links); err != nil {
				return err
			}
			return clusterVerdict(info)
		},
	}
	cmd.Flags().BoolVar(&links, "links", false, "show the links between this node and the others")
	return cmd
}

func (a *app) printNodes(info api.ClusterInfo, links bool) error {
	show := a.showMembers
	if links {
		show = a.showLinks
	}
	if err := show(info.Nodes); err != nil {
		return err
	}
	majority := "a majority is reachable"
	if !info.Majority {
		majority = "NO MAJORITY reachable since " + info.Since.Local().Format(time.DateTime)
		if len(info.Suspended) > 0 {
			majority += "; strict services are refusing connections: " + strings.Join(info.Suspended, ", ")
		}
	}
	fmt.Fprintf(a.Out, "cluster %s: %s\n", display.Clean(info.ID[:min(shortID, len(info.ID))]), display.Clean(majority))
	fmt.Fprintf(a.Out, "last drill: %s\n", cli.DescribeDrill(info.Drill))
	for _, n := range info.Nodes {
		for _, p := range n.Problems {
			cli.PrintMemberProblem(a.Out, api.NodeProblem{Node: n.Name, Problem: p})
		}
	}
	for _, w := range info.Warnings {
		fmt.Fprintf(a.Out, "warning: %s\n", display.Clean(a.Aim(w)))
	}
	return nil
}

func (a *app) showMembers(nodes []api.NodeInfo) error {
	t := cli.NewTable(a.Out, "NODE", "ADDRESS", "STATE", "ROLE", "SESSIONS", "CONNECTIONS", "CERTIFICATE", "VERSION", "ENFORCES")
	for _, n := range nodes {
		expires, sessions, connections := "", strconv.Itoa(n.Sessions), strconv.Itoa(n.Connections)
		if !n.Expires.IsZero() {
			expires = n.Expires.Local().Format(time.DateOnly)
		}
		if n.State == api.NodeRemoved {
			sessions, connections = "", ""
		}
		t.Row(nodeName(n), n.Address, nodeState(n), n.Role, sessions, connections, expires, n.Version,
			cli.DescribeEnforcement(n))
	}
	return t.Flush()
}

func (a *app) showLinks(nodes []api.NodeInfo) error {
	t := cli.NewTable(a.Out, "NODE", "ID", "ROUND TRIP", "CLOCK", "WALL", "COMPARED", "WAITING")
	for _, n := range nodes {
		if n.State == api.NodeRemoved {
			continue
		}
		t.Row(nodeName(n), n.ID[:min(shortID, len(n.ID))], orNone(n.RoundTrip), within(n.ClockError), ahead(n), compared(n), strconv.Itoa(n.Unacknowledged))
	}
	return t.Flush()
}

func nodeName(n api.NodeInfo) string {
	if n.Self {
		return n.Name + " (this one)"
	}
	return n.Name
}

func nodeState(n api.NodeInfo) string {
	switch {
	case n.State == api.NodeAlive && n.Ready:
		return "ready"
	case n.State == api.NodeAlive:
		return "not ready"
	case n.Since.IsZero():
		return n.State
	}
	return n.State + " " + display.Age(time.Since(n.Since))
}

// shortID is the number of digits of an ID that are shown.
const shortID = 12

func orNone(d api.Seconds) string {
	if d == 0 {
		return ""
	}
	return display.Precise(d.Duration())
}

func within(d api.Seconds) string {
	if d == 0 {
		return ""
	}
	return "±" + display.Precise(d.Duration())
}

func ahead(n api.NodeInfo) string {
	if n.Self || n.RoundTrip == 0 {
		return ""
	}
	d := n.WallOffset.Duration()
	if d < 0 {
		return "-" + display.Precise(-d)
	}
	return "+" + display.Precise(d)
}

func compared(n api.NodeInfo) string {
	if n.Self {
		return ""
	}
	return display.Ago(n.Compared)
}

// uniqueName returns the name of a node, or its short ID if another member has that name.
func uniqueName(n api.NodeInfo, all []api.NodeInfo) string {
	for _, other := range all {
		if other.ID != n.ID && other.State != api.NodeRemoved && strings.EqualFold(other.Name, n.Name) {
			return n.ID[:min(shortID, len(n.ID))]
		}
	}
	return n.Name
}

// clusterVerdict returns an error if a node does not answer, or this node is not ready.
func clusterVerdict(info api.ClusterInfo) error {
	var absent []string
	for _, n := range info.Nodes {
		if n.State == api.NodeDead || n.State == api.NodeSuspect {
			absent = append(absent, uniqueName(n, info.Nodes))
		}
	}
	switch {
	case info.Removed != "":
		return cli.Hint(errors.New(info.Removed), "to let it rejoin, run `curfew cluster token`"+phrase.On+
			"an authority node and start this agent with --join TOKEN")
	case info.Waiting != "":
		return errors.New(info.Waiting)
	case info.Duplicate != "":
		return errors.New(info.Duplicate)
	case info.CatchingUp != nil:
		return cli.Hint(errors.New(info.CatchingUp.Text), "%s", info.CatchingUp.Hint)
	case !info.Ready:
		return cli.Hint(errors.New("this node is refusing all users until it has synced its sessions with "+
			"enough other nodes"),
			"check that they're running and can reach it; to serve users in the meantime, "+
				"at the risk of missing kills and locks, set cluster: {start_alone: true} and restart the agent")
	case len(absent) > 0:
		lost := cmp.Or(info.LostHint, "to remove one permanently, run: curfew cluster remove "+shell.Args(absent[0]))
		return cli.Hint(fmt.Errorf("no response from %s", strings.Join(absent, ", ")),
			"unreachable nodes will receive the changes they missed when they recover; %s", lost)
	case !info.Majority:
		return cli.Hint(fmt.Errorf("a majority of the cluster isn't reachable"),
			"strict services are refusing connections; see: curfew events")
	}
	return nil
}
