// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/confirm"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

const askTimeout = 3 * time.Second

// The questions of this package.
var (
	askStatus    = fanout.Question[fanout.Nothing, status]{Kind: fanout.KindStatus, Timeout: askTimeout}
	askAppKey    = fanout.Question[fanout.Nothing, []byte]{Kind: fanout.KindAppKey, Timeout: askTimeout}
	askSign      = fanout.Raw{Kind: fanout.KindSign, Timeout: askTimeout}
	askConnector = fanout.Raw{Kind: fanout.KindConnector, Timeout: askTimeout}
	askStopped   = fanout.Raw{Kind: fanout.KindStopped, Timeout: askTimeout}
	askPromote   = fanout.Raw{Kind: fanout.KindPromote}
)

// handleQuestions registers the handlers of this package.
func (n *Node) handleQuestions() {
	f := n.fanout
	askStatus.Handle(f, func(context.Context, roster.ID, fanout.Nothing) (status, error) { return n.status(), nil })
	askAppKey.Handle(f, func(context.Context, roster.ID, fanout.Nothing) ([]byte, error) { return n.parts.AppKey() })
	askSign.Handle(f, func(_ context.Context, from roster.ID, request []byte) ([]byte, error) {
		return n.cfg.Identity.Sign(string(from), request)
	})
	askConnector.Handle(f, n.signConnector)
	askStopped.Handle(f, n.answerStopped)
	askPromote.Handle(f, n.answerPromote)
	confirm.AskToRemove.Handle(f, n.answerRemovals)
	askToForward.Handle(f, func(ctx context.Context, _ roster.ID, r forwardedRequest) (forwardedAnswer, error) {
		return n.forward.Serve(ctx, r, n.Ready() == nil)
	})
}

// AppKeys returns the keys with which the other nodes sign tokens for web applications, by the ID of the node.
func (n *Node) AppKeys() map[string][]byte {
	if n == nil {
		return nil
	}

	keys := map[string][]byte{}
	for r := range askAppKey.Ask(context.Background(), n.fanout, n.members.Others(), fanout.Nothing{}) {
		if r.Err == nil {
			keys[string(r.ID)] = r.Answer
		}
	}
	return keys
}
