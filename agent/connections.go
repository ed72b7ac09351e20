// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
)

// askAboutConnections carries the queries of package control. That package is also part of the users' program, so it
// does not import the cluster's packages, and encodes the queries itself.
var askAboutConnections = fanout.Raw{Kind: fanout.KindConnections, Timeout: 3 * time.Second,
	WhileMoving: 8 * time.Second} // a command waits ten, and should still get the other nodes' lists

// offerConnections lets operators list the connections of all nodes, and lets other nodes list those of this one.
func (p *proxyProcess) offerConnections(c *control.Config) {
	askAboutConnections.Handle(p.fanout, func(_ context.Context, _ roster.ID, query []byte) ([]byte, error) {
		return control.AnswerConnections(p.view, query, fanout.MaxAnswer)
	})

	c.AskConnections = func(ctx context.Context, query []byte, use func(string, []byte) error) (silent, outdated []string) {
		return fanout.AskByName(ctx, p.fanout, askAboutConnections, p.fanout.Members.Others(), query, use)
	}
}
