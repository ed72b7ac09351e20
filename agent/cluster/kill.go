// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/confirm"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// question is a request to all other nodes for the sessions that a kill matches. If Reconsider is set, they call Config.Reconsider
// instead.
type question struct {
	api.KillRequest
	End        session.End      `json:"end"` // of the kill; its cutoff may have ended sessions before the question arrives
	Reconsider *session.Recheck `json:"reconsider,omitempty"`
}

// Resolve is replication.Host.Resolve: it answers a question of another node.
func (n engineHost) Resolve(ctx context.Context, request []byte) ([]session.ID, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("request from another node: %w", err)
	}
	if q.Reconsider != nil {
		return n.parts.Reconsider(ctx, *q.Reconsider)
	}
	ids, err := n.parts.Match(q.KillRequest)
	if err != nil || q.End.At.IsZero() {
		return ids, err
	}
	ended, _ := n.cfg.Table.EndedBy(q.End) // the asking node learns of a failed disk when it waits for this one
	for _, e := range ended {
		ids = append(ids, e.ID)
	}
	return ids, nil
}

// Reconsider implements revocation.Cluster: all other nodes ask providers and policy again about their sessions. It returns the names
// of the nodes that did not answer.
func (n *Node) Reconsider(ctx context.Context, who session.Recheck) (silent []string) {
	body, err := json.Marshal(question{Reconsider: &who})
	if err != nil {
		panic("encode a question: " + err.Error()) // nothing in it can fail to encode
	}
	_, unanswered := n.engine.Resolve(ctx, body)

	absent := slices.Clone(unanswered)
	for _, m := range n.members.All() { // the engine does not ask those that have left
		if n.standing.RecordOf(m.ID).Stopped && !slices.Contains(absent, string(m.ID)) {
			absent = append(absent, string(m.ID))
		}
	}

	view := n.standing.View()
	for _, node := range absent {
		id := roster.ID(node)
		if view.AwaitsReview(n.standing.FactsOf(id), slices.Contains(unanswered, node), n.signedInAt(node, who.Match)) {
			silent = append(silent, n.members.NameOf(id))
		}
	}
	return silent
}

// signedInAt reports whether a live session of the users in a match may have begun at a member. It counts those
// whose origin is no member, because a node that joins gets a new ID.
func (n *Node) signedInAt(id string, match session.Match) bool {
	people, _ := n.cfg.Table.Resolve(match)
	members := roster.IDs(n.members.All())
	where := func(s session.Session, _ []*session.Connection) bool {
		isUser := func(i session.Identity) bool { return i.Issuer == s.Identity.Issuer && i.Subject == s.Identity.Subject }
		return (match.Matches(&s) || slices.ContainsFunc(people, isUser)) &&
			(s.Origin.Node == id || !slices.Contains(members, s.Origin.Node))
	}
	return len(n.cfg.Table.SelectIDs(session.Selector{Where: where})) > 0
}

// FindSessions asks the other nodes for the sessions that a request matches there, and returns
// the IDs of the nodes that did not answer. It asks only if this node may not know all of them: no other node knows which services a
// session is connected to, and the groups of a new session may not have arrived yet. It also asks if this node found none.
func (n *Node) FindSessions(ctx context.Context, req api.KillRequest, end session.End, foundHere int) (ids []session.ID, silent []string) {
	if n == nil || req.Plain() && (req.NoWait || foundHere > 0 && (req.Session != "" || !req.DryRun)) {
		return nil, nil
	}
	body, err := json.Marshal(question{KillRequest: req, End: end})
	if err != nil {
		panic("encode a kill: " + err.Error()) // nothing in it can fail to encode
	}
	ctx, cancel := context.WithTimeout(ctx, confirm.Timeout(req, 0))
	defer cancel()
	return n.engine.Resolve(ctx, body)
}

// Announce is replication.Engine.Announce. It does nothing for a nil Node.
func (n *Node) Announce(endings []session.Ending) (done func()) {
	if n == nil {
		return func() {}
	}
	return n.engine.Announce(endings)
}

// KilledNodes returns the outcome of a kill at each node, this one first. If no session matched,
// it returns only the nodes that did not answer, because they may have sessions that match, and those whose disk has failed.
//
// A member that has not stored the kill is always in the result, also one that the kill passes over.
func (n *Node) KilledNodes(ctx context.Context, req api.KillRequest, res api.KillResult, began session.Instant, silent []string) []api.KilledNode {
	if n == nil {
		return nil
	}
	return n.confirm.Kill(ctx, req, res, began, silent)
}

// SkewChanged is replication.Host.SkewChanged.
func (n engineHost) SkewChanged(s replication.Skew) {
	name := n.members.NameOf(roster.ID(s.Node))
	detail := fmt.Sprintf("the wall clock on %s is %v ahead of this node's", name, s.Ahead.Round(time.Millisecond))
	if s.Ahead < 0 {
		detail = fmt.Sprintf("the wall clock on %s is %v behind this node's", name, -s.Ahead.Round(time.Millisecond))
	}
	if !s.Alarm {
		detail = fmt.Sprintf("the wall clock on %s is back in sync", name)
	}
	n.cfg.Log.Warn("clock skew", "node", name, "ahead", s.Ahead, "skewed", s.Alarm)
	n.cfg.Recorder.Publish(api.Event{Type: api.EventClockSkew, Detail: detail})
}

// MajorityChanged is replication.Host.MajorityChanged.
func (n engineHost) MajorityChanged(m replication.Majority) {
	detail := fmt.Sprintf("%d of %d nodes are reachable: a majority", m.Reachable, m.Known)
	if !m.Have {
		detail = fmt.Sprintf("%d of %d nodes are reachable: no majority", m.Reachable, m.Known)
	}
	n.cfg.Log.Warn("majority", "have", m.Have, "reachable", m.Reachable, "known", m.Known)
	n.cfg.Recorder.Publish(api.Event{Type: api.EventPartition, Detail: detail})
	n.strict.majority(m.Have, n.cfg.Clock.Boot().Sub(m.Since))
}

// suspended reports which strict services refuse connections.
func (n *Node) suspended(services []string) {
	detail := "strict services are accepting connections again"
	if len(services) > 0 {
		detail = "strict services are refusing connections: " + strings.Join(services, ", ")
	}
	n.cfg.Recorder.Publish(api.Event{Type: api.EventPartition, Detail: detail})
}

// AllNodes completes the result of KilledNodes: the members that it leaves out have stored the order, and had no
// session to end. It marks the nodes of releases that know neither locks nor the authentication after a kill.
func (n *Node) AllNodes(list []api.KilledNode) []api.KilledNode {
	if n == nil {
		return list
	}
	return n.confirm.AllNodes(list)
}
