// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// State of a member as this node sees it.
type State string

// States of members.
const (
	Alive   State = "alive"
	Suspect State = "suspect" // alive according to memberlist, but without a link
	Dead    State = "dead"
	Left    State = "left" // said goodbye
)

// Member is a node of the cluster.
type Member struct {
	Name  string
	Addr  string // host:port
	State State
	Since time.Time // when this node saw the change to State
	Meta  []byte
}

// known is a present or former member.
type known struct {
	addr    string // according to memberlist
	newAddr string // the address that the member itself reports, if that is another one
	state   State
	since   time.Time
	meta    []byte
	leaving bool // the member has reported that it leaves
}

func (k known) address() string { return cmp.Or(k.newAddr, k.addr) }

// Members returns all members, this node included, by name. Members that have left or died stay in the list until Forget.
func (c *Cluster) Members() []Member {
	self := Member{Name: c.cfg.Name, Addr: c.cfg.Advertise.String(), State: Alive, Since: c.started, Meta: slices.Clone(*c.meta.Load())}
	if c.leaving.Load() {
		self.State = Left
	}
	c.mu.Lock()
	list := make([]Member, 0, 1+len(c.known))
	for name, k := range c.known {
		list = append(list, Member{Name: name, Addr: k.address(), State: k.state, Since: k.since, Meta: slices.Clone(k.meta)})
	}
	c.mu.Unlock()
	list = slices.DeleteFunc(list, func(m Member) bool { return c.cfg.Removed(m.Name) })
	for i := range list {
		if m := &list[i]; m.State == Alive && !c.cfg.Carrier.Up(m.Name) { // memberlist does not report suspects
			m.State = Suspect
		}
	}
	list = append(list, self)
	slices.SortFunc(list, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Introduce adds a member that this node has only heard of, as Dead or Left, and looks for it from now on. It does
// nothing if the member is known.
func (c *Cluster) Introduce(p mesh.Peer, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.known[p.Name]; ok || p.Name == c.cfg.Name || c.cfg.Removed(p.Name) {
		return
	}
	k := known{addr: p.Addr, state: Dead, since: c.started}
	if stopped {
		k.state = Left
	}
	c.known[p.Name] = k
	wait.Wake(c.changed)
}

// Forget removes a member from the list.
func (c *Cluster) Forget(name string) {
	c.mu.Lock()
	delete(c.known, name)
	c.mu.Unlock()
	wait.Wake(c.changed)
}

// peer returns the address of a member.
func (c *Cluster) peer(name string) (mesh.Peer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.known[name]
	if !ok {
		return mesh.Peer{}, fmt.Errorf("%s: %w", name, ErrNoMember)
	}
	return mesh.Peer{Name: name, Addr: k.address()}, nil
}

// peers returns the members for which ok returns true, by name. It leaves out removed ones.
func (c *Cluster) peers(ok func(known) bool) []mesh.Peer {
	var list []mesh.Peer
	c.mu.Lock()
	for name, k := range c.known {
		if ok(k) {
			list = append(list, mesh.Peer{Name: name, Addr: k.address()})
		}
	}
	c.mu.Unlock()
	list = slices.DeleteFunc(list, func(p mesh.Peer) bool { return c.cfg.Removed(p.Name) })
	slices.SortFunc(list, func(a, b mesh.Peer) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// noteHead notes the head of a packet from a member.
func (c *Cluster) noteHead(name string, h head) {
	addr := h.addr.String()
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.known[name]
	if !ok || k.address() == addr && k.leaving == h.leaving {
		return
	}
	k.leaving = h.leaving
	if k.address() != addr {
		k.newAddr = addr
	}
	if k.state == Dead && k.leaving { // memberlist was faster than the goodbye
		k.state = Left
	}
	c.known[name] = k
	wait.Wake(c.changed)
}

// isElsewhere reports whether a member has another address than memberlist knows.
func (c *Cluster) isElsewhere(a memberlist.Address) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.known[a.Name]
	return ok && k.state == Alive && k.addr == a.Addr && k.address() != a.Addr
}

// note notes the state of a member according to memberlist, which holds its locks.
func (c *Cluster) note(n *memberlist.Node, state State) {
	if n.Name == c.cfg.Name {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.known[n.Name]
	if !ok && state == Dead {
		return // after Forget
	}
	k.meta = slices.Clone(n.Meta)
	switch {
	case state == Dead && k.leaving:
		state = Left
	case state == Alive && k.state != Alive:
		k.leaving = false // it has come back
	}
	if k.state != state {
		k.since, k.newAddr = time.Now(), ""
	}
	k.state, k.addr = state, addrOfNode(n)
	c.known[n.Name] = k
	delete(c.candidates, n.Name)
	wait.Wake(c.changed)
}

func addrOfNode(n *memberlist.Node) string {
	return net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
}

// events implements memberlist.EventDelegate.
type events struct{ *Cluster }

func (e events) NotifyJoin(n *memberlist.Node)   { e.note(n, Alive) }
func (e events) NotifyUpdate(n *memberlist.Node) { e.note(n, Alive) }
func (e events) NotifyLeave(n *memberlist.Node)  { e.note(n, Dead) }
