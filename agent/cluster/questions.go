// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/internal/confirm"
	"github.com/curfew-proxy/curfew/agent/cluster/internal/forward"
	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
)

const (
	askTimeout   = 3 * time.Second
	auditTimeout = 10 * time.Second // a node may have to read its whole audit trail
)

// The questions of this package.
var (
	askStatus    = fanout.Question[fanout.Nothing, status]{Kind: fanout.KindStatus, Timeout: askTimeout}
	askAppKey    = fanout.Question[fanout.Nothing, []byte]{Kind: fanout.KindAppKey, Timeout: askTimeout}
	askSign      = fanout.Raw{Kind: fanout.KindSign, Timeout: askTimeout}
	askConnector = fanout.Raw{Kind: fanout.KindConnector, Timeout: askTimeout}
	askStopped   = fanout.Raw{Kind: fanout.KindStopped, Timeout: askTimeout}
	askPromote   = fanout.Raw{Kind: fanout.KindPromote}
)

// The questions that other programs answer through Config, and ask with the methods below. The agent's own parts
// declare these questions with their types, and use package fanout directly.
var (
	askAudit       = fanout.Raw{Kind: fanout.KindAudit, Timeout: auditTimeout}
	askConnections = fanout.Raw{Kind: fanout.KindConnections, Timeout: askTimeout}
	askOrder       = fanout.Raw{Kind: fanout.KindOrder}
	askSCIM        = fanout.Raw{Kind: fanout.KindSCIM}
)

// handleQuestions registers the handlers of this package, and those in Config.
func (n *Node) handleQuestions() {
	f := n.fanout
	askStatus.Handle(f, func(context.Context, roster.ID, fanout.Nothing) (status, error) { return n.status(), nil })
	askAppKey.Handle(f, func(context.Context, roster.ID, fanout.Nothing) ([]byte, error) { return n.cfg.AppKey() })
	askSign.Handle(f, func(_ context.Context, from roster.ID, request []byte) ([]byte, error) {
		return n.cfg.Identity.Sign(string(from), request)
	})
	askConnector.Handle(f, n.signConnector)
	askStopped.Handle(f, n.answerStopped)
	askPromote.Handle(f, n.answerPromote)
	confirm.AskToRemove.Handle(f, n.answerRemovals)
	forward.Question.Handle(f, func(ctx context.Context, _ roster.ID, r forward.Request) (forward.Answer, error) {
		return n.forward.Serve(ctx, r, n.Ready() == nil)
	})

	n.handle(askAudit, n.cfg.Audit)
	n.handle(askOrder, n.cfg.Order)
	n.handle(askConnections, withoutContext(n.cfg.Connections))
	n.handle(askSCIM, withoutContext(n.cfg.SCIM))
	for topic, answer := range n.cfg.Topics {
		n.handle(fanout.Raw{Topic: string(topic)}, answer)
	}
}

// handle ignores a nil Answerer.
func (n *Node) handle(q fanout.Raw, answer Answerer) {
	if answer != nil {
		q.Handle(n.fanout, func(ctx context.Context, _ roster.ID, body []byte) ([]byte, error) { return answer(ctx, body) })
	}
}

func withoutContext(answer func([]byte) ([]byte, error)) Answerer {
	if answer == nil {
		return nil
	}
	return func(_ context.Context, question []byte) ([]byte, error) { return answer(question) }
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

// AskConnections calls Config.Connections of all other nodes at the same time, and then use for one answer after the
// other. It returns the sorted names of the members without a usable answer, and of those whose release has no such
// request. A nil Node has no members.
func (n *Node) AskConnections(ctx context.Context, query []byte,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askByName(ctx, askConnections, query, func(string) bool { return true }, use)
}

// AskAboutOrder is like AskConnections for Config.Order. It asks the nodes that which selects by name, until ctx is done.
func (n *Node) AskAboutOrder(ctx context.Context, question []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askByName(ctx, askOrder, question, which, use)
}

// AskTopic is like AskAboutOrder for Config.Topics. A node that does not know the topic counts as outdated.
func (n *Node) AskTopic(ctx context.Context, topic Topic, question []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askByName(ctx, fanout.Raw{Topic: string(topic)}, question, which, use)
}

// AskAudit is like AskTopic for Config.Audit, which all releases answer.
func (n *Node) AskAudit(ctx context.Context, query []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askByName(ctx, askAudit, query, which, use)
}

func (n *Node) askByName(ctx context.Context, q fanout.Raw, request []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	if n == nil {
		return nil, nil
	}

	members := n.members.Select(func(m roster.Member) bool { return m.ID != n.self() && which(m.Name) })
	return fanout.AskByName(ctx, n.fanout, q, members, request, use)
}

// Audit sends a query for audit records to the other nodes. It returns their results, and the names of the nodes
// without one.
//
// Deprecated: Use AskAudit.
func (n *Node) Audit(query []byte) (results [][]byte, silent []string) {
	if n == nil {
		return nil, nil
	}

	for r := range askAudit.Ask(context.Background(), n.fanout, n.members.Others(), query) {
		if r.Err == nil {
			results = append(results, r.Answer)
		} else {
			silent = append(silent, r.Name)
		}
	}
	slices.Sort(silent)
	return results, silent
}

// AskSCIM calls Config.SCIM of another node. The error is errors.ErrUnsupported if its release has no such request.
func (n *Node) AskSCIM(ctx context.Context, id string, request []byte) ([]byte, error) {
	reply, err := askSCIM.AskOne(ctx, n.fanout, roster.ID(id), request)
	if fanout.IsTooOld(err) {
		return nil, errors.ErrUnsupported
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", n.members.NameOf(roster.ID(id)), err)
	}
	return reply, nil
}
