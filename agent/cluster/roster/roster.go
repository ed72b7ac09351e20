// SPDX-License-Identifier: Apache-2.0

// Package roster owns the list of a cluster's nodes: their IDs, names, states, and releases, and which nodes were
// removed. No other part of the agent lists package gossip's members. It doesn't send anything; package fanout queries
// the nodes.
//
// A node is identified by its ID. Its name is only for display and isn't unique, because a host that is set up again
// joins under its old name while its old ID is still in the cluster. Resolve a name that an administrator typed just
// once, with Roster.Named.
package roster

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
)

// Gossip knows which members run. *gossip.Cluster implements it.
type Gossip interface {
	Members() []gossip.Member
	Introduce(p mesh.Peer, stopped bool)
	Forget(id string)
}

// Config is what a Roster needs.
type Config struct {
	Self     ID
	Name     string
	Removals Removals // nil: no node was ever removed
}

// Roster is the list of members. It has only this node until Attach is called, which an agent without a cluster never
// does. It is safe for concurrent use.
type Roster struct {
	cfg       Config
	gossip    atomic.Pointer[Gossip]
	forgotten sync.Map // keyed by ID; not under mu, because gossip reads it under its own lock

	mu    sync.Mutex
	names map[ID]string
}

// New returns a roster of one.
func New(c Config) *Roster { return &Roster{cfg: c, names: map[ID]string{}} }

// Attach gives the roster the other members.
func (r *Roster) Attach(g Gossip) { r.gossip.Store(&g) }

// Self returns this node.
func (r *Roster) Self() Member { return Member{ID: r.cfg.Self, Name: r.cfg.Name, State: Alive} }

// All returns the members in any state, this node included, in the order of their IDs. Removed nodes are no members.
func (r *Roster) All() []Member {
	g := r.gossip.Load()
	if g == nil {
		return []Member{r.Self()}
	}

	known := (*g).Members()
	list := make([]Member, len(known))
	for i, m := range known {
		id := ID(m.Name)
		list[i] = Member{ID: id, Name: r.NameOf(id), Addr: m.Addr, State: State(m.State), Since: m.Since,
			meta: string(m.Meta)}
	}
	return list
}

// Select returns those of All for which a condition holds.
func (r *Roster) Select(which func(Member) bool) []Member {
	return slices.DeleteFunc(r.All(), func(m Member) bool { return !which(m) })
}

// Others returns All without this node.
func (r *Roster) Others() []Member {
	return r.Select(func(m Member) bool { return m.ID != r.cfg.Self })
}

// OnlyMember returns the name of this node if it is in a cluster that has no other member, and "" otherwise.
func (r *Roster) OnlyMember() string {
	if r.gossip.Load() == nil || len(r.Others()) > 0 {
		return ""
	}
	return r.cfg.Name
}

// Reachable returns the other members that are not known to be down.
func (r *Roster) Reachable() []Member {
	return r.Select(func(m Member) bool { return m.ID != r.cfg.Self && m.MayAnswer() })
}

// Named returns the members that an operator means by a name. The empty name means all.
func (r *Roster) Named(name string) []Member {
	return r.Select(func(m Member) bool { return name == "" || strings.EqualFold(m.Name, name) })
}

// Introduce adds a member that this node has only heard of. Call it after Attach.
func (r *Roster) Introduce(e Entry) {
	const maxName = 64 // characters

	name := []rune(e.Name)
	r.SetName(e.ID, string(name[:min(len(name), maxName)]))
	(*r.gossip.Load()).Introduce(mesh.Peer{Name: string(e.ID), Addr: e.Addr}, e.Stopped)
}

// Forget takes a node off the list for good. Call it after Attach.
func (r *Roster) Forget(id ID) {
	r.forgotten.Store(id, true)
	(*r.gossip.Load()).Forget(string(id))

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.names, id)
}
