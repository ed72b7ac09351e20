// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// documentRemovals is the kind of the documents that carry removals.
const documentRemovals = 1

func (n *Node) rejoinHint() string {
	if n.cfg.Size > 0 {
		return "restart this agent"
	}
	return "run `curfew cluster token`" + phrase.On + "an authority node and start this agent with --join TOKEN"
}

// IsRemoved reports whether another node was removed from the cluster. It returns false for a nil Node.
func (n *Node) IsRemoved(id string) bool {
	return n != nil && n.members.IsRemoved(roster.ID(id))
}

// Removal returns a *pki.RemovedError if this node was removed from its cluster. It returns nil for a nil Node.
func (n *Node) Removal() error {
	if n == nil {
		return nil
	}
	return n.members.OwnRemoval()
}

// Silent returns the names of the members that do not answer, but have not left. If two members have a name, the
// short ID follows it. It returns none for a nil Node.
func (n *Node) Silent() (names []string) {
	if n == nil {
		return nil
	}
	for _, m := range n.members.All() {
		if m.State == roster.Down && !n.standing.RecordOf(m.ID).MayBePassed() {
			names = append(names, n.members.Label(m))
		}
	}
	slices.Sort(names)
	return names
}

// refusesAll returns an error if this node must not serve any client.
func (n *Node) refusesAll() error {
	if n.cfg.ServeRemoved {
		return nil
	}
	return n.Removal()
}

// Documents is replication.Host.Documents.
func (n engineHost) Documents() []replication.Document {
	var list []replication.Document
	for _, batch := range n.cfg.Identity.Removals() {
		list = append(list, replication.Document{Kind: documentRemovals, Data: batch})
	}
	return list
}

// TakeDocument is replication.Host.TakeDocument.
func (n engineHost) TakeDocument(from string, d replication.Document) error {
	if d.Kind != documentRemovals {
		return nil // from a newer version
	}
	if err := n.learnRemovals(d.Data); err != nil {
		return fmt.Errorf("removals from %s: %w", n.members.NameOf(roster.ID(from)), err)
	}
	return nil
}

// Refused is mesh.Observer.Refused: another node refuses this one.
func (n meshObserver) Refused(reason string) {
	if err := n.learnRemovals([]byte(reason)); err != nil {
		n.retryLog.Warn(n.cfg.Log, "another node refuses this one without a valid reason", "error", err)
	}
}

// answerRemovals answers confirm.AskToRemove.
func (n *Node) answerRemovals(_ context.Context, _ roster.ID, data []byte) (fanout.Nothing, error) {
	defer n.parts.ApplyRemovals() // also if anti-entropy has brought the removal a moment ago
	return fanout.Nothing{}, n.learnRemovals(data)
}

// learnRemovals stores removals of other nodes, and forgets the removed nodes.
func (n *Node) learnRemovals(data []byte) error {
	news, err := n.cfg.Identity.AcceptRemovals(data)
	if len(news) > 0 {
		n.parts.ApplyRemovals()
	}
	for _, r := range news {
		if r.IsNote() {
			continue
		}
		if text := n.describeRevocation(r); text != "" {
			n.cfg.Recorder.ClusterChanged(api.Caller{}, text)
			continue
		}
		if roster.ID(r.Node) == n.self() {
			continue // see watchRemoval
		}
		n.standing.Forget(roster.ID(r.Node))
		n.cfg.Log.Warn("node removed", "name", r.Name, "id", r.Node, "by", r.By)
		n.cfg.Recorder.ClusterChanged(api.Caller{}, fmt.Sprintf("node %s was removed by %s", r.Name, r.By))
	}
	return err
}

// watchRemoval waits for the removal of this node until ctx is done. Then it reports the removal, and ends the connections of clients.
// It ends them, too, if this node is a duplicate.
func (n *Node) watchRemoval(ctx context.Context) error {
	reported := false
	for {
		changed := n.cfg.Identity.Changed()
		removal := n.Removal()
		var again <-chan time.Time
		if removal != nil && !reported {
			n.cfg.Log.Error("this node was removed from its cluster", "error", removal, "serves", n.cfg.ServeRemoved,
				"hint", n.rejoinHint())
			n.cfg.Recorder.ClusterChanged(api.Caller{}, "this node: "+removal.Error())
		}
		reported = removal != nil
		if n.refusesAll() != nil || n.duplicate() != nil {
			n.parts.Cut(ctx, func(string) bool { return true }, session.ReasonRemoved)
			again = time.After(time.Second) // for connections that were just being admitted
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-n.refusing:
		case <-again:
		}
	}
}
