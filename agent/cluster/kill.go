// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
)

// question is a request to all other nodes for the sessions that a kill matches. If Reconsider is set, they call Config.Reconsider
// instead.
type question struct {
	api.KillRequest
	End        session.End    `json:"end"` // of the kill; its cutoff may have ended sessions before the question arrives
	Reconsider *session.Match `json:"reconsider,omitempty"`
}

// resolve is replication.Config.Resolve: it answers a question of another node.
func (n *Node) resolve(ctx context.Context, request []byte) ([]session.ID, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("question of another node: %w", err)
	}
	if q.Reconsider != nil {
		return n.cfg.Reconsider(ctx, *q.Reconsider)
	}
	ids, err := n.cfg.Match(q.KillRequest)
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
func (n *Node) Reconsider(ctx context.Context, match session.Match) (silent []string) {
	body, err := json.Marshal(question{Reconsider: &match})
	if err != nil {
		panic("encode a question: " + err.Error()) // nothing in it can fail to encode
	}
	_, unanswered := n.engine.Resolve(ctx, body)

	absent := slices.Clone(unanswered)
	for _, id := range n.memberIDs() { // the engine does not ask those that have left
		if n.records.get(id).Stopped && !slices.Contains(absent, id) {
			absent = append(absent, id)
		}
	}

	view := n.view()
	for _, id := range absent {
		if view.AwaitsReview(n.factsOf(id), slices.Contains(unanswered, id), n.signedInAt(id, match)) {
			silent = append(silent, n.nameOf(id))
		}
	}
	return silent
}

// signedInAt reports whether a live session of the users in a match may have begun at a member. It counts those
// whose origin is no member, because a node that joins gets a new ID.
func (n *Node) signedInAt(id string, match session.Match) bool {
	people, _ := n.cfg.Table.Resolve(match)
	members := n.memberIDs()
	where := func(s session.Session, _ []*session.Connection) bool {
		isUser := func(i session.Identity) bool { return i.Issuer == s.Identity.Issuer && i.Subject == s.Identity.Subject }
		return (match.Matches(&s) || slices.ContainsFunc(people, isUser)) &&
			(s.Origin.Node == id || !slices.Contains(members, s.Origin.Node))
	}
	return len(n.cfg.Table.SelectIDs(session.Selector{Where: where})) > 0
}

// FindSessions implements revocation.KillCluster: it asks the other nodes for the sessions that a request matches there, and returns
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
	ctx, cancel := context.WithTimeout(ctx, killTimeout(req, 0))
	defer cancel()
	return n.engine.Resolve(ctx, body)
}

// Announce is revocation.KillerConfig.Announce: see replication.Engine.Announce. It does nothing for a nil Node.
func (n *Node) Announce(endings []session.Ending) (done func()) {
	if n == nil {
		return func() {}
	}
	return n.engine.Announce(endings)
}

// killTimeout returns how long other nodes may take to end sessions. Unless the request sets it, it grows with the number of sessions,
// because a node that gets them one by one verifies about two thousand ends a second.
func killTimeout(req api.KillRequest, sessions int) time.Duration {
	return cmp.Or(req.Timeout.Duration(), replication.KillTimeout+time.Duration(sessions)*time.Millisecond)
}

// KilledNodes implements revocation.KillCluster: it returns the outcome of a kill at each node, this one first. If no session matched,
// it returns only the nodes that did not answer, because they may have sessions that match, and those whose disk has failed.
//
// A member that has not stored the kill is always in the result, also one that the kill passes over.
func (n *Node) KilledNodes(ctx context.Context, req api.KillRequest, res api.KillResult, began session.Instant, silent []string) []api.KilledNode {
	if n == nil {
		return nil
	}
	return n.confirmKill(ctx, req, res, began, silent, n.engine.ConfirmCutoffs)
}

// confirmKill is KilledNodes. Confirm covers the changes besides the ends of res.Sessions.
func (n *Node) confirmKill(ctx context.Context, req api.KillRequest, res api.KillResult, began session.Instant,
	silent []string, confirm confirmFunc) []api.KilledNode {
	timeout := killTimeout(req, len(res.Sessions))
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var list []api.KilledNode
	if len(res.Sessions) > 0 || res.Unstored != "" {
		list = append(list, n.killedHere(res, began))
	}
	if req.NoWait && !req.DryRun {
		return append(list, n.killSent()...)
	}
	diskErrors := n.watchDisks(ctx, began, timeout/2)
	var outcomes []replication.NodeKill
	if len(res.Sessions) > 0 {
		outcomes = n.engine.Kill(ctx, res.Sessions)
	}
	missing := n.silentNodes(silent, outcomes, !req.NoWait)
	if !req.NoWait && !slices.ContainsFunc(outcomes, isUnreported) {
		missing = n.unconfirmed(ctx, began, confirm, missing)
	} else if began != 0 && !req.NoWait { // the kill is incomplete, but the other nodes must not seem to have stored it
		missing = n.withNodes(missing, n.withoutCutoffs(ctx, began, missing))
	}
	hasCutoff := req.Plain() || req.Issuer != "" || req.Lock
	for i, p := range missing {
		missing[i].passed = p.passed && quorum.Covers(p.lapsed, hasCutoff)
	}
	return append(list, n.killedElsewhere(outcomes, missing, diskErrors())...)
}

// killedElsewhere describes the outcomes at other nodes, and the nodes that have not stored the kill.
func (n *Node) killedElsewhere(outcomes []replication.NodeKill, missing []peer, diskErrors map[string]string) (list []api.KilledNode) {
	describeMissing := func(node *api.KilledNode, p peer) {
		node.State, node.Stopped = api.KillSilent, p.Stopped
		if p.passed {
			node.State = api.KillPassed
		} else if text := diskErrors[p.ID]; text != "" && !p.Stopped {
			node.State, node.Error = api.KillUnstored, text
		}
	}
	for _, k := range outcomes {
		node := n.killedAt(k)
		if i := slices.IndexFunc(missing, func(p peer) bool { return p.ID == k.Node }); i >= 0 {
			describeMissing(&node, missing[i])
			missing = slices.Delete(missing, i, i+1)
		}
		list = append(list, node)
	}
	for _, p := range missing {
		node := api.KilledNode{ID: p.ID, Name: p.Name}
		describeMissing(&node, p)
		list = append(list, node)
	}
	return list
}

func isUnreported(k replication.NodeKill) bool { return k.Silent && mayAnswer(k.State) }

// killedAt describes the outcome of a kill at a node that has stored it.
func (n *Node) killedAt(k replication.NodeKill) api.KilledNode {
	node := api.KilledNode{Name: n.nameOf(k.Node), State: api.KillAcknowledged, Acknowledged: api.Seconds(k.AckedAfter),
		Destroyed: k.Destroyed, Gone: k.Gone, Left: k.Left, Took: api.Seconds(k.Took), Verified: k.Verified, Error: k.Err,
		StatementsCancelled: k.Statements.Cancelled, StatementsMayRun: k.Statements.MayRun,
		StatementsChecked: k.StatementsChecked, ID: k.Node}
	if k.Silent || k.Reported < k.Sessions {
		node.State = api.KillUnconfirmed
	}
	return node
}

// killSent returns the other nodes for a kill that does not wait for them.
func (n *Node) killSent() (list []api.KilledNode) {
	for _, x := range n.engine.Nodes() {
		list = append(list, api.KilledNode{ID: x.Name, Name: n.nameOf(x.Name), State: api.KillSent,
			Stopped: x.State == replication.Left})
	}
	return list
}

// silentNodes returns the nodes that have not done their part of a kill, and those in silent. Without outcomes, these are
// the nodes that are not alive. If the kill asks the other nodes, a suspect one is judged by its answer instead.
func (n *Node) silentNodes(silent []string, outcomes []replication.NodeKill, asks bool) (list []peer) {
	add := func(id string, state replication.MemberState, missing bool) {
		if missing || slices.Contains(silent, id) {
			list = append(list, peer{ID: id, Name: n.nameOf(id), Stopped: state == replication.Left})
		}
	}
	for _, k := range outcomes {
		add(k.Node, k.State, k.Acked < k.Sessions || k.State != replication.Alive && k.Silent)
	}
	if len(outcomes) == 0 {
		for _, x := range n.engine.Nodes() {
			add(x.Name, x.State, x.State != replication.Alive && !(asks && mayAnswer(x.State)))
		}
	}
	return list
}

// killedHere returns the outcome of a kill at this node.
func (n *Node) killedHere(res api.KillResult, began session.Instant) api.KilledNode {
	node := api.KilledNode{Name: n.cfg.Name, State: api.KillAcknowledged, Destroyed: res.Destroyed, Gone: res.Gone, Left: res.Left,
		Took: res.Took, Verified: res.Verified, StatementsChecked: res.StatementsChecked,
		StatementsCancelled: res.StatementsCancelled, StatementsMayRun: res.StatementsMayRun, ID: n.self()}
	if res.Unstored != "" {
		node.State, node.Error = api.KillUnstored, res.Unstored
	}
	if res.Shut != 0 {
		node.Acknowledged = api.Seconds(max(res.Shut.Sub(began), 0))
	}
	return node
}

// skewed is replication.Config.OnSkew.
func (n *Node) skewed(s replication.Skew) {
	name := n.nameOf(s.Node)
	detail := fmt.Sprintf("the wall clock of %s is %v ahead of this node's", name, s.Ahead.Round(time.Millisecond))
	if s.Ahead < 0 {
		detail = fmt.Sprintf("the wall clock of %s is %v behind this node's", name, -s.Ahead.Round(time.Millisecond))
	}
	if !s.Alarm {
		detail = fmt.Sprintf("the wall clock of %s is right again", name)
	}
	n.cfg.Log.Warn("clock skew", "node", name, "ahead", s.Ahead, "skewed", s.Alarm)
	n.cfg.Event(api.Event{Type: api.EventClockSkew, Detail: detail})
}

// majority is replication.Config.OnMajority.
func (n *Node) majority(m replication.Majority) {
	detail := fmt.Sprintf("%d of %d nodes answer: a majority", m.Reachable, m.Known)
	if !m.Have {
		detail = fmt.Sprintf("%d of %d nodes answer: no majority", m.Reachable, m.Known)
	}
	n.cfg.Log.Warn("majority", "have", m.Have, "reachable", m.Reachable, "known", m.Known)
	n.cfg.Event(api.Event{Type: api.EventPartition, Detail: detail})
	n.strict.majority(m.Have, n.cfg.Clock.Boot().Sub(m.Since))
}

// suspended reports which strict services refuse connections.
func (n *Node) suspended(services []string) {
	detail := "strict services take connections again"
	if len(services) > 0 {
		detail = "strict services refuse connections: " + strings.Join(services, ", ")
	}
	n.cfg.Event(api.Event{Type: api.EventPartition, Detail: detail})
}
