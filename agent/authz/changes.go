// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"sync"

	"github.com/curfew-proxy/curfew/internal/session"
)

// maxChanges limits the sessions whose changes are remembered. It is more than can change while a connection is being set up.
const maxChanges = 4096

// changes remembers when policy or a session last changed, or was reviewed. A connection that was allowed before, and
// is registered after it, needs a new decision. The zero value is ready; safe for concurrent use.
type changes struct {
	mu        sync.Mutex
	all       session.Instant // of the last change for all sessions
	bySession map[session.ID]session.Instant
}

// note records a change of some sessions, or of all if there are no ids. Call it before the connections are listed.
func (c *changes) note(now session.Instant, ids ...session.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(ids) == 0 || len(c.bySession)+len(ids) > maxChanges { // a needless review does no harm
		c.all = max(c.all, now)
		clear(c.bySession)
		return
	}
	if c.bySession == nil {
		c.bySession = map[session.ID]session.Instant{}
	}
	for _, id := range ids {
		c.bySession[id] = max(c.bySession[id], now)
	}
}

// since reports whether there was a change of a session at an instant or later.
func (c *changes) since(id session.ID, at session.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.all, c.bySession[id]) >= at
}
