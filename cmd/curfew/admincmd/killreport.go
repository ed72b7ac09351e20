// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxListed limits the sessions or connections in a list for people. JSON has all of them.
const maxListed = 20

// printKill prints what stands above the report of a kill: its lock, and a table of what it has found.
func (a *app) printKill(ctx context.Context, req api.KillRequest, res api.KillResult, local bool) error {
	if res.Lock != nil {
		a.printLock(res.Lock)
	}
	if res.DryRun && req.Connection == 0 {
		return a.printMatched(ctx, res, local)
	}
	return a.printEnded(res)
}

// printEnded prints the connections of an order. With --verbose, it adds all that the verdict sums up.
func (a *app) printEnded(res api.KillResult) error {
	if err := a.printKilledConnections(res); err != nil || !a.verbose || res.DryRun {
		return err
	}

	layers := ""
	if len(res.Layers) > 0 { // there were connections
		layers = " (by " + strings.Join(res.Layers, ", ") + ")"
	}
	a.Say("check: " + check(res) + layers)
	a.Say(res.Statements().String())
	a.Say(killreport.OfProcesses(res).Summary())
	return a.printKilledNodes(res.Nodes)
}

// printMatched lists the sessions that a dry run found, with or without connections. After a local one, it does not ask
// the agent for names, because that may hang.
func (a *app) printMatched(ctx context.Context, res api.KillResult, local bool) error {
	if len(res.Sessions) == 0 {
		return nil
	}

	conns, users, names := map[session.ID]int{}, map[session.ID]session.Identity{}, cli.Namesakes{}
	for _, c := range res.Connections {
		conns[c.Session]++
		users[c.Session] = session.Identity{Issuer: c.Issuer, Subject: cmp.Or(c.User, c.Subject)}
		names.AddConnection(c.ConnectionInfo)
	}
	listed := res.Sessions[:min(len(res.Sessions), maxListed)]
	for _, id := range listed {
		if local {
			break
		}
		if s, err := a.client().Session(ctx, id.String()); err == nil { // it may have ended, or the agent may hang
			users[id] = s.Identity
			names.Add(s.Identity.Label(), s.Identity.Issuer)
		}
	}
	t := cli.NewTable(a.Out, "SESSION", "WHO", "CONNECTIONS")
	for _, id := range listed {
		t.Row(id.Short(), who(users[id], names), strconv.Itoa(conns[id]))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	a.printMore(len(res.Sessions), "session")
	return nil
}

// printKilledConnections lists the connections of all nodes, first those that could not be ended.
func (a *app) printKilledConnections(res api.KillResult) error {
	list := slices.Concat(res.Connections, res.OtherConnections)
	if len(list) == 0 {
		return nil
	}

	slices.SortStableFunc(list, func(x, y api.KilledConnection) int { return cmp.Compare(severity(x), severity(y)) })
	names := cli.Namesakes{}
	for _, c := range list {
		names.AddConnection(c.ConnectionInfo)
	}

	header := []string{"SESSION", "WHO", "SERVICE", "FROM", "TO", "OUTCOME"}
	withNode := len(res.OtherConnections) > 0 && len(res.Nodes) > 0
	if withNode {
		header = append(header, "NODE")
	}
	t := cli.NewTable(a.Out, header...)
	for _, c := range list[:min(len(list), maxListed)] {
		outcome := c.Outcome
		if c.Error != "" {
			outcome += ": " + c.Error
		}
		cells := []string{c.Session.Short(), names.User(c.ConnectionInfo), c.Service, cli.Address(c.Source),
			cli.Address(c.Upstream.Tuple.Remote), outcome}
		if withNode {
			cells = append(cells, cmp.Or(c.Node, res.Nodes[0].Name))
		}
		t.Row(cells...)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	all := res.Totals()
	if total := all.Destroyed + all.Gone + all.Left; total > len(list) {
		fmt.Fprintf(a.Out, "and %s\n", listing.Count(total-min(len(list), maxListed), "more connection"))
	} else {
		a.printMore(len(list), "connection")
	}
	return nil
}

func severity(c api.KilledConnection) int {
	if c.Outcome == api.OutcomeLeft {
		return 0
	}
	return 1
}

// printMore prints how many of n are not in the list above.
func (a *app) printMore(n int, noun string) {
	if n > maxListed {
		fmt.Fprintf(a.Out, "and %s; -o json lists all\n", listing.Count(n-maxListed, "more "+noun))
	}
}

func (a *app) printKilledNodes(nodes []api.KilledNode) error {
	if len(nodes) == 0 {
		return nil
	}
	t := cli.NewTable(a.Out, "NODE", "STATE", "AFTER", "DESTROYED", "GONE", "LEFT", "TOOK", "CHECK")
	labels := listing.NodeLabels(nodes, func(n api.KilledNode) (name, id string) { return n.Name, n.ID })
	for i, n := range nodes {
		n.Name = labels[i]
		if n.State == api.KillPassed {
			why := "strict, and its lease expired"
			if n.Stopped {
				why = "stopped"
			}
			t.Row(n.Name, n.State, "", "", "", "", "", cmp.Or(n.Error, why+"; will catch up before serving"))
			continue
		}
		unreported := n.State == api.KillUnstored && n.Took == 0
		if n.State == api.KillSent || n.State == api.KillSilent || unreported { // zeros would mean no connections
			t.Row(n.Name, n.State, orNone(n.Acknowledged), "", "", "", "", cmp.Or(n.Error, "unknown"))
			continue
		}
		proof := n.Error
		if proof == "" && n.Verified {
			proof = "none left"
			if p := n.Processes; p.Left+p.Lost > 0 || p.Error != "" {
				proof = "no sockets left, but processes may remain"
			}
		}
		t.Row(n.Name, n.State, orNone(n.Acknowledged), strconv.Itoa(n.Destroyed), strconv.Itoa(n.Gone), strconv.Itoa(n.Left), orNone(n.Took), proof)
	}
	return t.Flush()
}

func check(res api.KillResult) string {
	where := ""
	if len(res.Nodes) > 0 && len(res.Sessions) > 0 {
		where = " on this node"
	}
	switch {
	case res.Left > 0:
		return listing.Count(res.Left, "connection") + " left" + where
	case res.Verified && res.Listening > 0:
		return fmt.Sprintf("listed the sockets%s; %d kept open until the statements stop", where, res.Listening)
	case res.Verified:
		return "listed the sockets, and none are left" + where
	}
	return "could not list the sockets" + where
}
