// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Expired returns a problem if this node needs a new token because its certificate has expired, or else nil. All
// members then look lost to this node, so callers must give no advice about them. It returns nil for a nil Node.
func (n *Node) Expired() *api.Problem {
	if n == nil {
		return nil
	}

	own := n.cfg.Identity.Status()
	if !own.Expired || own.Authority || n.Removal() != nil { // an authority renews its own
		return nil
	}
	return &api.Problem{About: "certificate",
		Text: "this node's certificate expired on " + own.Expires.Local().Format(time.DateOnly) +
			", so the other nodes refuse it",
		Hint: "unless this host's clock is wrong, " + n.rejoinHint() + "; then remove its old ID " + n.self().Short()}
}
