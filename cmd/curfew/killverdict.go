// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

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
			hint: "the sessions are over and pass no data; repeat the kill, " +
				"or end the sessions of all users on the agent's host: curfew kill --local --all"}
	case res.Statements().MayRun > 0:
		return &hinted{err: fmt.Errorf("%s may still run", text.Count(res.Statements().MayRun, "statement")), code: exitLeft,
			hint: "look at the database, and stop what still runs; the agent's log has the reason, " +
				"such as MySQL without cancel_as: see docs/guides/databases.md"}
	case !res.Verified:
		return &hinted{err: errors.New("the kill could not be verified"), code: exitLeft,
			hint: "see `curfew doctor` for what this host can prove"}
	}
	return nodesVerdict(req, res.Nodes)
}

// guardKill makes all errors of the commands kill and lock pass killFailed, also those of finding the agent.
func (a *app) guardKill(root *cobra.Command) {
	for _, name := range []string{"kill", "lock"} {
		cmd, _, _ := root.Find([]string{name}) // it exists
		run := cmd.RunE
		cmd.RunE = func(c *cobra.Command, args []string) error {
			err := run(c, args)
			if !a.started { // the command line is not valid
				return err
			}
			return killFailed(err)
		}
	}
}

// killFailed gives an exit code to an error of kill that has none. Code 1 must mean only that no session matches: after
// any other failure, sessions may be left.
func killFailed(err error) error {
	if err == nil {
		return nil
	}
	failed := &hinted{err: err, code: exitLeft}
	if h, ok := errors.AsType[*hinted](err); ok {
		failed.hint, failed.code = h.hint, cmp.Or(h.code, exitLeft)
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound {
		failed.code = exitError
	} else if ok && e.Code == api.CodeBadRequest {
		failed.code = exitUsage
	}
	return failed
}

// nothingMatched returns the error for a kill that found no session. A node that did not answer may have one.
func nothingMatched(req api.KillRequest, res api.KillResult) error {
	silent := nodesIn(res.Nodes, api.KillSilent)
	if others := cmp.Or(nodesIn(res.Nodes, api.KillSent), silent); others != "" && req.NoWait && req.Plain() {
		return &hinted{err: fmt.Errorf("no live session matches on this node; there may be some on %s", others),
			code: exitError, hint: waitAdvice}
	}
	if err := unstoredVerdict(res.Nodes); err != nil && silent == "" {
		return err
	}
	if silent == "" {
		return &hinted{err: errors.New("no live session matches"), code: exitError, hint: "list them with: curfew sessions list"}
	}
	advice := "repeat the kill when they answer; see: curfew nodes"
	if cmp.Or(req.Group, req.Service, req.Node, req.Where) == "" && !req.DryRun { // silent nodes carry out such a kill later
		advice = silentAdvice(req, res.Nodes)
	}
	return &hinted{err: fmt.Errorf("no live session matches on the nodes that answered; there may be some on %s", silent), code: exitLeft, hint: advice}
}

const waitAdvice = "leave out --no-wait to wait for all nodes"

// silentAdvice says what to do about the nodes that have not stored a kill.
func silentAdvice(req api.KillRequest, nodes []api.KilledNode) string {
	if slices.ContainsFunc(nodes, func(n api.KilledNode) bool { return n.State == api.KillSilent && !n.Stopped }) {
		return "a node ends the sessions as soon as it answers, and at their deadlines in any case; " +
			"to end them now, run on that node: " + req.LocalCommand()
	}
	return "a stopped node serves nobody, but has not stored this kill: start it while this node runs, and repeat the kill; " +
		"if it is gone for good: curfew cluster remove NODE"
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
func nodesVerdict(req api.KillRequest, nodes []api.KilledNode) error {
	if silent := nodesIn(nodes, api.KillSilent); silent != "" {
		return &hinted{err: fmt.Errorf("no answer from %s", silent), code: exitLeft, hint: silentAdvice(req, nodes)}
	}
	if err := unstoredVerdict(nodes); err != nil {
		return err
	}
	var unproven []string
	for _, n := range nodes {
		if n.State != api.KillSent && !n.Proven() {
			unproven = append(unproven, n.Name)
		}
	}
	if len(unproven) > 0 {
		return &hinted{err: fmt.Errorf("not proven on %s", strings.Join(unproven, ", ")), code: exitLeft,
			hint: "look there with: curfew connections"}
	}
	return nil
}

// unstoredVerdict returns an error if the disk of a node has failed.
func unstoredVerdict(nodes []api.KilledNode) error {
	i := slices.IndexFunc(nodes, func(n api.KilledNode) bool { return n.State == api.KillUnstored })
	if i < 0 {
		return nil
	}
	err := fmt.Errorf("not stored on %s, where the disk has failed: %s", nodesIn(nodes, api.KillUnstored),
		text.Clean(nodes[i].Error))
	return &hinted{err: err, code: exitLeft,
		hint: "the order holds there until a restart; make room on that disk, and repeat the command"}
}

// nodesIn lists the names of the nodes in a state; empty if there are none.
func nodesIn(nodes []api.KilledNode, state string) string {
	var names []string
	for _, n := range nodes {
		switch {
		case n.State == state && n.Stopped:
			names = append(names, n.Name+" (stopped)")
		case n.State == state:
			names = append(names, n.Name)
		}
	}
	return strings.Join(names, ", ")
}

// logoutVerdict returns an error if a node may still accept a session after a sign-out.
func logoutVerdict(out api.LoggedOut) error {
	if !out.Unconfirmed {
		return nil
	}
	return &hinted{err: errors.New("a node of the cluster has not confirmed the end of the session"), code: exitLeft,
		hint: "your key is wiped, and the node ends the session when it is back; " +
			"if somebody has a copy of the key, tell an operator"}
}
