// SPDX-License-Identifier: Apache-2.0

package orders

import (
	"path/filepath"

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
