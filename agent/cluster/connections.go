// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/gossip"
)

// AskConnections calls Config.Connections of all other nodes at the same time, and then use for one answer after the
// other. It returns the sorted names of the members without a usable answer, and of those whose release has no such
// request. A nil Node has no members.
func (n *Node) AskConnections(ctx context.Context, query []byte,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return n.askEach(ctx, askConnections, query, func(string) bool { return true }, use)
}

// AskAboutOrder is like AskConnections for Config.Order. It asks the nodes that which selects by name, until ctx is done.
func (n *Node) AskAboutOrder(ctx context.Context, question []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askEach(ctx, askOrder, question, which, use)
}

var errDown = errors.New("the node is down")

// askEach leaves out stopped members, which have no connections.
func (n *Node) askEach(ctx context.Context, what byte, body []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	if n == nil {
		return nil, nil
	}

	var mu sync.Mutex
	take := func(name string, answer []byte, err error) {
		mu.Lock()
		defer mu.Unlock()

		switch {
		case isUnknownRequest(err):
			outdated = append(outdated, name)
		case err != nil || use(name, answer) != nil:
			n.cfg.Log.Debug("no usable answer", "node", name, "request", what, "error", err)
			silent = append(silent, name)
		}
	}

	var asking sync.WaitGroup
	for _, m := range n.members.Members() {
		switch name := n.nameOf(m.Name); {
		case m.Name == n.self() || m.State == gossip.Left || n.IsRemoved(m.Name) || !which(name):
		case m.State == gossip.Alive || m.State == gossip.Suspect:
			asking.Go(func() {
				answer, err := n.ask(ctx, m.Name, what, body)
				take(name, answer, err)
			})
		default:
			take(name, nil, errDown)
		}
	}
	asking.Wait()

	slices.Sort(silent)
	slices.Sort(outdated)
	return silent, outdated
}
