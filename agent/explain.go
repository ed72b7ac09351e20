// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/explain"
	"github.com/curfew-proxy/curfew/agent/replication"
)

// topicExplain carries the questions and answers of package explain.
const topicExplain cluster.Topic = "explain"

// answerExplanations lets other nodes ask about the rules of this one.
func (p *proxyProcess) answerExplanations(c *cluster.Config) {
	explainer := sync.OnceValue(p.newExplainer) // its parts are made after c, but before the node joins
	c.Topics[topicExplain] = func(ctx context.Context, question []byte) ([]byte, error) {
		return explainer().Answer(ctx, question)
	}
}

// offerExplanations lets operators ask about the rules.
func (p *proxyProcess) offerExplanations(c *control.Config) {
	c.Explainer = control.Explainer{Explain: p.newExplainer().Explain, TryReload: p.tryReload,
		LastCuts: func() *api.ReloadCuts { return p.config.Load().reload.Cuts() }}
}

func (p *proxyProcess) newExplainer() *explain.Explainer {
	return explain.New(explain.Config{
		Node: p.initial.Name, Table: p.table, Clock: p.clock, Authorizer: p.authorizer,
		Service:  func(name string) (*config.Service, string) { return p.config.Load().FindService(name) },
		Services: func() []api.ServiceInfo { return p.fleet.Get().Services() },
		Admit:    p.cluster.Admit,
		Near:     p.orders.Near,
		Unlisted: func(node string) bool {
			_, current := p.fleet.Get().Find(node)
			return !current
		},
		Ask: func(ctx context.Context, question []byte, which func(string) bool,
			use func(string, []byte) error) (silent, outdated []string) {
			return p.cluster.AskTopic(ctx, topicExplain, question, which, use)
		},
		ConnectorReady: p.hub.Ready,
		MaxAnswer:      replication.MaxAnswer,
	})
}
