// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip"
)

// Recall prepares a stored session for the table. A session from before this node joined a cluster gets this node as its origin. For a
// session of another node, Recall restores the offset between the clocks.
func (n *Node) Recall(s *session.Session) {
	if s.Origin.Node == "" {
		s.Origin, s.Ends = n.Origin(), session.OriginTime(s.Until)
		s.Born = cmp.Or(s.Ends-session.OriginTime(s.Deadline.Sub(s.Created)), 1) // zero would mean none
		return
	}
	if s.Ended != nil {
		return // its deadline may have been changed since
	}
	n.cfg.Timebase.Recall(s, recalledBound)
}

// recalledBound is the assumed error of deadlines that an earlier process stored.
const recalledBound = 10 * time.Millisecond

// meta describes a node to all others, in at most gossip.MaxMeta bytes.
type meta struct {
	Locks   bool `json:"locks,omitempty"`   // it knows locks, and the authentication after an end
	Records bool `json:"records,omitempty"` // it knows the records of members

	Name      string `json:"n"`
	Version   string `json:"v"`
	Authority bool   `json:"a,omitempty"`
}

func (n *Node) meta() []byte {
	body, _ := json.Marshal(meta{Locks: true, Records: true, Name: n.cfg.Name,
		Version: n.cfg.Version[:min(len(n.cfg.Version), 100)], Authority: n.cfg.Identity.Status().Authority}) // never fails
	return body
}

func metaOf(m gossip.Member) (decoded meta) {
	_ = json.Unmarshal(m.Meta, &decoded) // empty if another version has another format
	return decoded
}

// setName notes the name of a node. An empty one is ignored.
func (n *Node) setName(id, name string) {
	if name == "" {
		return
	}
	n.namesMu.Lock()
	defer n.namesMu.Unlock()
	n.names[id] = name
}

// learnNames notes the names of the members.
func (n *Node) learnNames() {
	for _, m := range n.members.Members() {
		n.setName(m.Name, metaOf(m).Name)
	}
}

// nameOf returns the name of a node. If it is unknown, nameOf returns the beginning of the ID.
func (n *Node) nameOf(id string) string {
	if id == n.self() {
		return n.cfg.Name
	}
	n.namesMu.Lock()
	name := n.names[id]
	n.namesMu.Unlock()
	if r, removed := n.cfg.Identity.Removal(id); name == "" && removed {
		name = r.Name
	}
	return cmp.Or(name, shorten(id))
}

// shortID is the number of digits of an ID that people see.
const shortID = 8

func shorten(id string) string { return id[:min(len(id), shortID)] }

// membersChanged is gossip.Config.Changed.
func (n *Node) membersChanged() {
	defer n.deposits.wake()
	n.learnNames()
	before := n.states
	n.states = map[string]gossip.State{}
	for _, m := range n.members.Members() {
		n.states[m.Name] = m.State
		n.voidPromise(m)
		if m.Name == n.self() || before[m.Name] == m.State {
			continue
		}
		if m.State == gossip.Alive {
			n.witness.forget(m.Name)
		}
		n.cfg.Log.Info("member", "name", n.nameOf(m.Name), "id", m.Name, "addr", m.Addr, "state", m.State)
		state := "is " + string(m.State)
		if m.State == gossip.Left {
			state = "has left"
		}
		detail := fmt.Sprintf("node %s at %s %s", n.nameOf(m.Name), m.Addr, state)
		n.cfg.Event(api.Event{Type: api.EventNode, Detail: detail})
	}
	n.engine.MembersChanged()
	n.offersChanged()
}

// mayAnswer reports whether a member is worth asking. Each upgrade makes a member suspect for a moment.
func mayAnswer(s replication.MemberState) bool {
	return s == replication.Alive || s == replication.Suspect
}

// tidy calls forgetGone every hour, until ctx is done.
func (n *Node) tidy(ctx context.Context) error {
	tick := time.NewTicker(time.Hour)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		n.forgetGone()
	}
}

// forgetGone forgets old removals, and the names of nodes that are no members.
func (n *Node) forgetGone() {
	if err := n.cfg.Identity.Expire(); err != nil {
		n.cfg.Log.Error("old removals not deleted", "error", err)
	}
	n.lastWords.expire()
	members := n.members.Members()
	n.namesMu.Lock()
	defer n.namesMu.Unlock()
	maps.DeleteFunc(n.names, func(id, _ string) bool {
		return !slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Name == id })
	})
}

// forget forgets a node.
func (n *Node) forget(id string) {
	n.lastWords.keepRecord(n.records.get(id))
	n.records.drop(id)
	n.members.Forget(id)
	n.engine.Forget(id)
	n.witness.forget(id)
	n.namesMu.Lock()
	delete(n.names, id)
	n.namesMu.Unlock()
}
