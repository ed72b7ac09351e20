// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Clear removes the entries of some connections on an administrator's word, and returns them.
func (l *List) Clear(connections []uint64, by api.Caller, reason string) (cleared []api.RunningStatement) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.refreshLocked()
	for _, it := range l.items {
		if !slices.Contains(connections, it.Connection) {
			continue
		}
		cleared = append(cleared, it.RunningStatement)

		it.ClearedBy = by
		it.Why = reason
		l.ended[it.Key] = time.Now()
		l.removeLocked(it, Cleared)
	}
	return cleared
}
