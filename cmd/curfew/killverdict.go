// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// verdict returns nil only if the result proves that nothing is left. The exit codes are in the help of kill.
func verdict(req api.KillRequest, res api.KillResult) error {
	switch {
	case len(res.Sessions) == 0 && !res.Noted:
		return nothingMatched(req, res)
	case res.DryRun:
		return notAsked(res)
	case res.Left > 0:
		return &hinted{err: fmt.Errorf("%s could not be ended", text.Count(res.Left, "connection")), code: exitLeft,
			hint: "the sessions are over and pass no data; repeat the kill, or run: curfew kill --local --all"}
	case res.Statements().MayRun > 0:
		return &hinted{err: fmt.Errorf("%s may still run", text.Count(res.Statements().MayRun, "statement")), code: exitLeft,
			hint: "look at the database, and stop what still runs; the agent's log has the reason, " +
				"such as MySQL without cancel_as: see docs/guides/databases.md"}
	case !res.Verified:
		return &hinted{err: errors.New("the kill could not be verified"), code: exitLeft,
			hint: "see `curfew doctor` for what this host can prove"}
	}
	return nodesVerdict(res.Nodes)
}

// nothingMatched returns the error for a kill that found no session. A node that did not answer may have one.
func nothingMatched(req api.KillRequest, res api.KillResult) error {
	const list = "list them with: curfew sessions list"
	silent := nodesIn(res.Nodes, api.KillSilent)
	byPerson := req.Group == "" && req.Service == "" && req.Where == "" // silent nodes carry out such a kill later
	switch {
	case silent == "" || req.Session != "":
		return hint(errors.New("no live session matches"), list)
	case byPerson && req.NoWait:
		return hint(fmt.Errorf("no live session matches on this node; %s cannot be reached", silent), list)
	}
	advice := "repeat the kill when they answer; see: curfew nodes"
	if byPerson && !req.DryRun {
		advice = "such sessions end as soon as those nodes answer; to end them now, run on the node itself: curfew kill --local"
	}
	return &hinted{err: fmt.Errorf("no live session matches on the nodes that answered; there may be some on %s", silent), code: exitLeft, hint: advice}
}

// notAsked returns an error if a dry run could not ask every node.
func notAsked(res api.KillResult) error {
	silent := nodesIn(res.Nodes, api.KillSilent)
	if silent == "" {
		return nil
	}
	return &hinted{err: fmt.Errorf("no answer from %s: more sessions may match there", silent), code: exitLeft, hint: "see: curfew nodes"}
}

// nodesVerdict returns an error if a node has not proved its part, unless the request did not wait for it.
func nodesVerdict(nodes []api.KilledNode) error {
	if silent := nodesIn(nodes, api.KillSilent); silent != "" {
		return &hinted{err: fmt.Errorf("no answer from %s", silent), code: exitLeft,
			hint: "it ends the sessions as soon as it answers, and at their deadlines in any case; to end them now, run on that node: curfew kill --local"}
	}
	var unproven []string
	for _, n := range nodes {
		if n.State != api.KillSent && (n.State != api.KillAcknowledged || n.Left > 0 || !n.Verified) {
			unproven = append(unproven, n.Name)
		}
	}
	if len(unproven) > 0 {
		return &hinted{err: fmt.Errorf("not proven on %s", strings.Join(unproven, ", ")), code: exitLeft,
			hint: "look there with: curfew connections"}
	}
	return nil
}

// nodesIn lists the names of the nodes in a state; empty if there are none.
func nodesIn(nodes []api.KilledNode, state string) string {
	var names []string
	for _, n := range nodes {
		if n.State == state {
			names = append(names, n.Name)
		}
	}
	return strings.Join(names, ", ")
}
