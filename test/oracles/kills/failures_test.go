// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// These steps are what happens to nodes.

// partition cuts the last node off. A user extends a session there, while an order is given at the first node.
func (e *episode) partition(s step) error {
	l, last := pick(e.live(), s.who), len(e.Nodes)-1
	if last == 0 || l == nil || l.claims != l.person.claims { // an order cannot mean what its node does not know
		return errSkipped
	}
	s.node = last
	e.at(s, "is cut off")
	e.must(netfault.Split(e.Net, last))
	e.cut, e.spreading = true, true
	defer func() {
		e.must(netfault.Unite(e.Net, last))
		e.cut = false
		e.waitJoined()
	}()
	if err := e.extend(s); err != nil {
		return err
	}
	s.node = 0
	if s.how%3 == 0 {
		return e.lockByCommand(s)
	}
	return e.killByCommand(s)
}

// switchOff stops the last node for an order, which must succeed.
func (e *episode) switchOff(s step) error { return e.orderWithoutLast(s, func() {}) }

// replaceAuthority is switchOff, but before the last node returns, the authority is removed and joins as a new member.
func (e *episode) replaceAuthority(s step) error {
	return e.orderWithoutLast(s, func() {
		old, next := e.Nodes[0], e.Nodes[1]
		old.MustCurfew(e.t, "cluster", "promote", next.Name)
		e.remove(0, next)
		e.join(0, next)
		e.WaitJoined(e.t, old, next)
		next.MustCurfew(e.t, "cluster", "promote", old.Name)
	})
}

// replaceMember removes the last node. After an order, it joins as a new member, with the sessions that it had.
func (e *episode) replaceMember(s step) error {
	last := len(e.Nodes) - 1
	if last == 0 {
		return errSkipped
	}
	e.remove(last, e.Nodes[0])
	err := e.orderBefore(last, s)
	e.join(last, e.Nodes[0])
	e.waitJoined()
	return err
}

// rebuildHost sets the last node up again with an empty disk. Its old ID stays a member with the same name, until an
// order at any node has been checked.
func (e *episode) rebuildHost(s step) error {
	last := len(e.Nodes) - 1
	if last == 0 {
		return errSkipped
	}

	host := e.Nodes[last]
	info, err := host.Control.Nodes(e.t.Context())
	e.must(err)
	old := info.Nodes[slices.IndexFunc(info.Nodes, func(n api.NodeInfo) bool { return n.Self })]

	e.switchOffLast()
	e.at(step{node: last}, "loses its disk")
	for _, path := range []string{host.State(), host.State() + ".mark", host.RunDir()} {
		e.must(os.RemoveAll(path))
	}
	for _, l := range e.logins {
		l.lost = l.lost || l.node == last
	}
	e.join(last, e.Nodes[0])
	e.waitJoined()

	err = e.check() // this also opens the connections by which a local kill finds its sessions
	if err == nil {
		err = e.orderBefore(len(e.Nodes), s)
	}
	if err == nil {
		err = e.check()
	}
	e.at(step{}, "removes the old ID").MustCurfew(e.t, "cluster", "remove", old.ID)
	return err
}

// remove removes a node, and stops it.
func (e *episode) remove(node int, authority *harness.Node) {
	n := e.at(step{node: node}, "is removed")
	e.hangUp(func(r route) bool { return r.node == n })

	// The first node is removed while the last one is off. Those that remain may be too few to pass that one over.
	res := authority.Curfew(e.t, "cluster", "remove", n.Name)
	awaitsLast := res.Code == 3 && strings.Contains(res.Stderr, e.Nodes[len(e.Nodes)-1].Name+" (stopped)")
	if res.Code != 0 && !awaitsLast {
		e.t.Fatalf("the removal of %s: %+v", n.Name, res)
	}

	harness.Eventually(e.t, "the node to learn of its removal", func() error {
		if info, err := n.Control.Nodes(e.t.Context()); err != nil || info.Removed == "" {
			return cmp.Or(err, errors.New("it is a member"))
		}
		return nil
	})
	n.Stop(e.t)
}

func (e *episode) join(node int, authority *harness.Node) {
	n := e.at(step{node: node}, "joins")
	n.Args = []string{"--join", (&harness.Cluster{Nodes: []*harness.Node{authority}}).Token(e.t)}
	n.Run(e.t)
	n.Args = nil
}

// Kinds of orders, for step.order.
const (
	byKill = iota
	byLock
	bySignOut
	byDeactivation
	byWebhook
	byProvider
	byLocalKill
)

// orderBefore gives an order of any kind at one of the nodes before the last.
func (e *episode) orderBefore(last int, s step) error {
	s.node %= last
	err := pick([]func(step) error{byKill: e.killByCommand, byLock: e.lockByCommand, bySignOut: e.signOut,
		byDeactivation: e.deactivate, byWebhook: e.webhook, byProvider: e.logOutAtProvider,
		byLocalKill: e.killLocally}, s.order)(s)
	if err == errSkipped { // the node has left all the same
		return nil
	}
	return err
}

func (e *episode) orderWithoutLast(s step, then func()) error {
	last := len(e.Nodes) - 1
	if last == 0 {
		return errSkipped
	}
	off := e.switchOffLast()
	err := e.orderBefore(last, s)
	then()
	off.Run(e.t)
	e.waitJoined()
	return err
}

// switchOffLast returns when orders pass the last node over.
func (e *episode) switchOffLast() *harness.Node {
	last := len(e.Nodes) - 1
	off := e.at(step{node: last}, "is switched off")
	e.hangUp(func(r route) bool { return r.node == off })
	off.Stop(e.t)
	for _, n := range e.Nodes[:last] {
		harness.Eventually(e.t, "the stop to be known", func() error {
			info, err := n.Control.Nodes(e.t.Context())
			if err != nil || !slices.ContainsFunc(info.Nodes, func(m api.NodeInfo) bool { return m.Passed }) {
				return cmp.Or(err, errors.New("no node is passed over"))
			}
			return nil
		})
	}
	return off
}

func (e *episode) restart(s step) error {
	n := e.at(s, "restarts")
	e.hangUp(func(r route) bool { return r.node == n })
	n.Stop(e.t)
	n.Run(e.t)
	e.waitJoined()
	return nil
}

func (e *episode) upgrade(s step) error {
	n := e.at(s, "is upgraded")
	n.Upgrade(e.t)
	return nil
}
