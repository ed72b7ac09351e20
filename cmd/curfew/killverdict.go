// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
)

// killStatus shows the verdict on a kill, and returns the error for its exit code: see the help of kill.
func (a *app) killStatus(req api.KillRequest, res api.KillResult) error {
	failed := a.showVerdict(res.Judged(req))
	if res.Matched() || res.Noted || res.Lock != nil || res.Failure != "" {
		return failed
	}

	none := &hinted{err: errors.New("no live session matches"), code: exitError, hint: "list them with: curfew sessions list"}
	if req.Connection != 0 {
		none.err = errors.New("no live connection matches")
		none.hint = "list them with: curfew connections --all-nodes"
	}

	silent := nodesIn(res.Nodes, api.KillSilent)
	notAsked := cmp.Or(nodesIn(res.Nodes, api.KillSent), silent)
	switch {
	case req.NoWait && req.Plain() && notAsked != "":
		none.err = fmt.Errorf("%w on this node; there may be some on %s", none.err, notAsked)
		none.hint = "leave out --no-wait to wait for all nodes"
	case failed != nil && silent != "":
		return fmt.Errorf("%v on the nodes that answered; there may be some on %s\nerror: %w", none.err, silent, failed)
	case failed != nil:
		return failed
	}
	return none
}

// guardKill makes all errors of the commands that end access pass killFailed, also those of finding the agent.
func (a *app) guardKill(root *cobra.Command) {
	for _, name := range []string{"kill", "lock", "drill", "revoke"} {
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
