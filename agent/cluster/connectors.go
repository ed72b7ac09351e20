// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Connectors are no members. The cluster only carries their requests for certificates, and their removals.

// maxRevocations leaves room for the removals of nodes.
const maxRevocations = 18_000

// SignConnector calls Connectors.Sign at an authority, which can be this node.
func (n *Node) SignConnector(ctx context.Context, request []byte) ([]byte, error) {
	if n.cfg.Identity.Status().Authority {
		return n.signConnector(ctx, n.self(), request)
	}
	return n.askAuthority(ctx, askConnector, request)
}

func (n *Node) signConnector(_ context.Context, _ roster.ID, request []byte) ([]byte, error) {
	if err := n.CheckAuthority(); err != nil {
		return nil, err
	}
	return n.parts.Sign(request)
}

// CheckAuthority returns an error unless this node is an authority that has caught up, and so knows all removals.
func (n *Node) CheckAuthority() error {
	if !n.cfg.Identity.Status().Authority {
		return n.explain(pki.ErrNotAuthority)
	}
	return n.Ready()
}

// Revoke is like RemoveConnector, but returns only the names of the members that may still serve without the removal.
func (n *Node) Revoke(id, name string) (silent []string, err error) {
	res, err := n.RemoveConnector(context.Background(), id, name)
	return api.UnsettledNodes(res.Nodes), storeError(res, err)
}

// RemoveConnector is like Remove for a connector or a token. A deadline of ctx acts as api.ClusterChange.Timeout.
func (n *Node) RemoveConnector(ctx context.Context, id, name string) (res api.KillResult, err error) {
	if err := n.revoke(id, name); err != nil {
		return res, n.explain(err)
	}

	var wait time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		wait = time.Until(deadline)
	}
	return n.expel(context.WithoutCancel(ctx), wait, roster.ID(id))
}

// revoke signs the removal of a connector or a token. Call expel after it, which also reports a failed disk.
func (n *Node) revoke(id, name string) error {
	if err := n.Waiting(); err != nil {
		return err
	}
	if len(n.cfg.Identity.RemovedSince(time.Time{}, maxRevocations)) == maxRevocations {
		return &api.Error{Code: api.CodeTooMany, Hint: "use labels or policy to withhold its services",
			Message: fmt.Sprintf("the cluster reached its limit of %d removals in 180 days", maxRevocations)}
	}
	if record, err := n.cfg.Identity.Remove(id, name); record == nil {
		return err
	}
	return nil
}

// describeRevocation returns the text for the removal of a connector or a token, and "" for that of a node.
func (n *Node) describeRevocation(r pki.Removal) string {
	switch {
	case dialout.GenerationOf(r) != 0:
		return fmt.Sprintf("connector %s was removed by %s", r.Name, r.By)
	case dialout.IsTokenID(n.cfg.Identity.Cluster(), r.Node):
		return fmt.Sprintf("token %s was withdrawn by %s", r.Node, r.By)
	}
	return ""
}
