// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// This file tells operators which members are missing, and what helps. Users get errNotReady, which names no member.

// CatchingUp returns which members this node waits for after its start, or nil. It returns nil for a nil Node.
func (n *Node) CatchingUp() *api.Problem {
	if n == nil {
		return nil
	}
	if _, _, err := n.admission(); !errors.Is(err, errNotReady) {
		return nil
	}
	if p := n.Expired(); p != nil {
		return p
	}

	unmet, needed := n.standing.Progress().Missing()
	needed = max(needed, n.engine.MissingComparisons())
	if n.standing.IsCaughtUp() || len(unmet) == 0 || needed == 0 {
		return &api.Problem{About: "cluster", Text: errNotReady.Error(), Hint: "wait a few seconds"}
	}

	var names []string
	for _, m := range n.members.All() {
		switch {
		case !slices.Contains(unmet, string(m.ID)):
		case n.lastRole(m) == api.RoleAuthority:
			names = append(names, m.Name+" (authority node)")
		default:
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)

	hint := "start them and check that the nodes can reach each other over UDP; "
	if !n.standing.IsBehind() {
		hint += "to serve users in the meantime, at the risk of missing kills and locks, set cluster: " +
			"{start_alone: true} and restart the agent; "
	}
	return &api.Problem{About: "cluster", Hint: hint + n.LostHint(),
		Text: fmt.Sprintf("this node is refusing all users until it has synced its sessions with at least %d of "+
			"these nodes: %s", min(needed, len(names)), strings.Join(names, ", "))}
}

// LostHint says what to do if the members that do not answer are lost for good.
func (n *Node) LostHint() string {
	absent := slices.DeleteFunc(n.members.Others(), roster.Member.MayAnswer)
	if len(absent) != 1 {
		return n.removalHint("NODE")
	}

	name := absent[0].Name
	if id, err := n.find(name); err != nil || id != absent[0].ID { // another member has that name, too
		name = absent[0].ID.Short()
	}
	return n.removalHint(name)
}

// removalHint returns the way to get rid of a lost member that works now. Only an authority can remove one.
func (n *Node) removalHint(node string) string {
	switch others := n.authorities(); {
	case n.cfg.Identity.Status().Authority:
		return "to remove a node that is permanently lost, run: curfew cluster remove " + shell.Args(node)
	case len(others) > 0:
		return "to remove a node that is permanently lost, go to authority node " + others[0].Name + " and run this " +
			phrase.OnThatNode + ": curfew cluster remove " + shell.Args(node)
	}
	return "only an authority node can remove a lost node, and none is reachable; " + noAuthorityHint
}
