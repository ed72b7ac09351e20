// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/internal/roster"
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

// ByID gives the agent's own packages the members by their IDs. It also works for a nil Node.
func (n *Node) ByID() roster.Cluster {
	asker := func(what byte, prefix string) roster.Ask {
		return func(ctx context.Context, question []byte, which func(roster.Member) bool,
			use func(roster.Member, []byte) error) (silent, outdated []roster.Member) {
			return n.askMembers(ctx, what, append([]byte(prefix), question...), which, use)
		}
	}

	return roster.Cluster{
		AskAboutOrder: asker(askOrder, ""),
		AskTopic:      func(topic string) roster.Ask { return asker(askTopic, topic+"\n") },
		Leftovers:     n.leftoversByMember,
	}
}

func (n *Node) memberOf(id string) roster.Member {
	return roster.Member{ID: roster.ID(id), Name: n.nameOf(id)}
}

// askEach is askMembers for callers that only show the names.
func (n *Node) askEach(ctx context.Context, what byte, body []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	silentMembers, outdatedMembers := n.askMembers(ctx, what, body,
		func(m roster.Member) bool { return which(m.Name) },
		func(m roster.Member, answer []byte) error { return use(m.Name, answer) })
	return roster.Names(silentMembers), roster.Names(outdatedMembers)
}

// askMembers leaves out stopped members, which have no connections.
func (n *Node) askMembers(ctx context.Context, what byte, body []byte, which func(roster.Member) bool,
	use func(roster.Member, []byte) error) (silent, outdated []roster.Member) {
	if n == nil {
		return nil, nil
	}

	var mu sync.Mutex
	take := func(member roster.Member, answer []byte, err error) {
		mu.Lock()
		defer mu.Unlock()

		switch {
		case isUnknownRequest(err):
			outdated = append(outdated, member)
		case err != nil || use(member, answer) != nil:
			n.cfg.Log.Debug("no usable answer", "node", member.Name, "request", what, "error", err)
			silent = append(silent, member)
		}
	}

	var asking sync.WaitGroup
	for _, m := range n.members.Members() {
		switch member := n.memberOf(m.Name); {
		case m.Name == n.self() || m.State == gossip.Left || n.IsRemoved(m.Name) || !which(member):
		case m.State == gossip.Alive || m.State == gossip.Suspect:
			asking.Go(func() {
				answer, err := n.ask(ctx, m.Name, what, body)
				take(member, answer, err)
			})
		default:
			take(member, nil, errDown)
		}
	}
	asking.Wait()

	slices.SortFunc(silent, roster.Compare)
	slices.SortFunc(outdated, roster.Compare)
	return silent, outdated
}
