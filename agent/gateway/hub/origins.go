// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"slices"
	"time"
)

// originsEvery limits how often new versions and addresses alone make this member publish its roster. Behind a pool of
// NAT addresses, each connection can have another one.
const originsEvery = time.Minute

// updateOrigin takes the origin of the newest spare, and reports whether that is a change. The origin stays while any
// spare has it, so that stand-ins do not take turns. Hub.mu must be held.
func (h *host) updateOrigin() bool {
	hasIt := func(s *spare) bool { return s.origin == h.Origin }
	if len(h.spares) == 0 || slices.ContainsFunc(h.spares, hasIt) {
		return false
	}

	h.Origin = h.spares[len(h.spares)-1].origin
	return true
}

// updateOriginsLocked updates the origins if the roster will be published anyway, or if the last publication is old.
func (h *Hub) updateOriginsLocked() {
	if !h.dirty && time.Since(h.published) < originsEvery {
		return
	}

	for _, host := range h.hosts {
		if host.updateOrigin() {
			h.dirty = true
		}
	}
	if h.dirty {
		h.published = time.Now()
	}
}
