// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/protocol/mongodb"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

func newMongoDBHandler(c *conn) wire.Handler { return mongodb.Handler{Canceller: c.mongoDBCanceller()} }

// mongoDBCanceller returns the canceller that all services with the upstream of c share, as they share its locks.
func (c *conn) mongoDBCanceller() *mongodb.Canceller {
	slots := c.proxy.slotsFor(c.service)
	queue := cancelQueue{&c.proxy.cfg.Statements.Turns, slots}
	canceller, _ := c.proxy.mongoDBCancellers.LoadOrStore(slots, mongodb.NewCanceller(queue))
	return canceller.(*mongodb.Canceller)
}

// cancelQueue implements mongodb.Queue.
type cancelQueue struct {
	turns *statements.Turns
	slots *statements.Slots
}

func (q cancelQueue) Len() int { return q.turns.Count(q.slots) }
