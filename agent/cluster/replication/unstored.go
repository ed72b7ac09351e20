// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// storeFailure is a failed write of an end or a cutoff of another node.
type storeFailure struct {
	at  session.Instant
	err error
}

func (e *Engine) noteUnstored(err error) { e.unstored.Store(&storeFailure{e.cfg.Clock.Boot(), err}) }

// Unstored returns the error with which this node has last failed to store an end or a cutoff of another node. It
// returns nil if that was longer ago than within. This node applies such an item, but does not acknowledge it.
func (e *Engine) Unstored(within time.Duration) error {
	if f := e.unstored.Load(); f != nil && e.cfg.Clock.Boot().Sub(f.at) <= within {
		return f.err
	}
	return nil
}
