// SPDX-License-Identifier: Apache-2.0

package orders

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/internal/netfault"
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
		old, next := e.at(step{}, "is removed, and joins again"), e.Nodes[1]
		old.MustCurfew(e.t, "cluster", "promote", next.Name)
		e.hangUp(func(r route) bool { return r.node == old })
		next.MustCurfew(e.t, "cluster", "remove", old.Name)
		harness.Eventually(e.t, "the node to learn of its removal", func() error {
			if info, err := old.Control.Nodes(e.t.Context()); err != nil || info.Removed == "" {
				return cmp.Or(err, errors.New("it is a member"))
			}
			return nil
		})
		old.Stop(e.t)
		old.Args = []string{"--join", (&harness.Cluster{Nodes: e.Nodes[1:]}).Token(e.t)}
		old.Run(e.t)
		old.Args = nil
		e.WaitJoined(e.t, old, next)
		next.MustCurfew(e.t, "cluster", "promote", old.Name)
	})
}

func (e *episode) orderWithoutLast(s step, then func()) error {
	last := len(e.Nodes) - 1
	if last == 0 {
		return errSkipped
	}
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
	s.node %= last
	err := pick([]func(step) error{e.lockByCommand, e.killByCommand, e.killByCommand}, s.how)(s)
	then()
	off.Run(e.t)
	e.waitJoined()
	return err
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
	n.MustCurfew(e.t, "upgrade", "--run", filepath.Join(n.Dir, "run"))
	return nil
}
