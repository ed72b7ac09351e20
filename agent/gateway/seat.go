// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"crypto/tls"
	"net"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// seat has the slots of one connection. The lock of the listener guards it.
type seat struct {
	conn     *tls.Conn
	of       *quota.Slots[*tls.Conn] // all slots are from there
	slots    []*quota.Slot[*tls.Conn]
	requests int // under way
	revoking int // those of them that end sessions
	closed   bool
}

// growLocked makes the seat hold n slots of one kind, and no others. If there are not enough, the seat stays as it is.
// In both cases, the caller must close the evicted connections.
func (s *seat) growLocked(of *quota.Slots[*tls.Conn], n int) (evicted []*tls.Conn, ok bool) {
	var kept, added []*quota.Slot[*tls.Conn]
	if of == s.of {
		kept = s.slots
	}
	from, _ := s.conn.RemoteAddr().(*net.TCPAddr)
	for len(kept)+len(added) < n {
		slot, victim := of.Acquire(from.AddrPort().Addr(), s.conn)
		if slot == nil {
			release(added)
			return evicted, false
		}
		if added = append(added, slot); victim != nil {
			evicted = append(evicted, victim.Holder)
		}
	}
	if of != s.of {
		release(s.slots)
	}
	s.of, s.slots = of, append(kept, added...)
	return evicted, true
}

// shrinkLocked releases the slots that are no longer needed, the oldest first.
func (s *seat) shrinkLocked() {
	needed := s.requests
	if !s.closed {
		needed = max(needed, 1)
	}
	spare := max(len(s.slots)-needed, 0)
	release(s.slots[:spare])
	s.slots = s.slots[spare:]
}

func release(slots []*quota.Slot[*tls.Conn]) {
	for _, slot := range slots {
		slot.Release()
	}
}
