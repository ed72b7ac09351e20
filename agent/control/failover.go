// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/standin"
)

// failover has the nodes of a client.
type failover struct {
	nodes   []*Client
	current atomic.Pointer[Client] // the last one that was in service
}

// anyNode returns the client for a request that any node can take, provided that the caller has a role there.
func (c *Client) anyNode(ctx context.Context, role string) *Client {
	return c.anyNodeThat(ctx, func(me api.Caller) bool { return me.May(role) })
}

func (c *Client) anyNodeThat(ctx context.Context, fits func(api.Caller) bool) *Client {
	if c.failover == nil || len(c.failover.nodes) == 1 {
		return c
	}

	// The first node reports its own refusals. A stand-in must accept the request, or another node gets it.
	current := c.failover.current.Load()
	me, err := current.Me(ctx)
	if (current == c && !standin.IsNeeded(err)) || (err == nil && fits(me)) {
		return current
	}

	others := slices.DeleteFunc(slices.Clone(c.failover.nodes), func(node *Client) bool { return node == current })
	i := standin.Find(ctx, others, fits)
	if i < 0 { // the node may only be slow
		return current
	}
	c.failover.current.Store(others[i])
	return others[i]
}
