// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/gossip"
)

var errDown = errors.New("the node is down")

// AskConnections calls Config.Connections of all other nodes at the same time, and then use for one answer after the
// other. It returns the sorted names of the members without a usable answer, and of those whose release has no such
// request. A nil Node has no members.
func (n *Node) AskConnections(ctx context.Context, query []byte,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	if n == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	members := n.members.Members()
	answers, errs := make([][]byte, len(members)), make([]error, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if errs[i] = errDown; m.Name != n.self() && (m.State == gossip.Alive || m.State == gossip.Suspect) {
			asking.Go(func() { answers[i], errs[i] = n.ask(ctx, m.Name, askConnections, query) })
		}
	}
	asking.Wait()
	for i, m := range members {
		switch name := n.nameOf(m.Name); {
		case m.Name == n.self() || m.State == gossip.Left || n.IsRemoved(m.Name):
		case isUnknownRequest(errs[i]):
			outdated = append(outdated, name)
		case errs[i] != nil || use(name, answers[i]) != nil:
			n.cfg.Log.Debug("no list of connections", "node", name, "error", errs[i])
			silent = append(silent, name)
		}
	}
	slices.Sort(silent)
	slices.Sort(outdated)
	return silent, outdated
}
