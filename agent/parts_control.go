// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz/explain"
	"github.com/curfew-proxy/curfew/agent/authz/grants"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/health/doctor"
	"github.com/curfew-proxy/curfew/agent/health/drill"
	"github.com/curfew-proxy/curfew/agent/kill/signals"
)

func (p *proxyProcess) setUpControl() error {
	p.view = &server.TableView{Table: p.table, Clock: p.clock, Agent: nodeState{p}}
	operator := operator{proxyProcess: p,
		explainer: explain.New(explain.Config{Fanout: p.fanout, Table: p.table, Clock: p.clock, Authorizer: p.authorizer,
			Settings: p.config, Agent: explainAgent{p}}),
		leader: drill.NewLeader(drill.Config{State: p.initial.State, Table: p.table, Clock: p.clock, Log: p.log,
			Participant: p.participant, Orders: p.orders, Fanout: p.fanout, Fleet: p.fleet, Recorder: p.audit}),
	}

	p.control = server.New(server.Config{
		View: p.view, Places: p.fleet, Events: p.events, Search: p.auditSearch, Fanout: p.fanout,
		Actor: operator, Work: operator, Node: operator, Explainer: operator, Locks: p.orders,
		Cluster: p.clusterControl(), Connectors: p.connectors(),
		Settings: p.config, Recorder: p.audit, Metrics: p.metrics.Handler(), Log: p.log,

		Streams: &signals.Admin{Signals: p.signals, URL: func() string { return p.config.Load().URL }},
		Grants: grants.New(grants.Config{Table: p.table, Clock: p.clock, Orders: p.orders, Recorder: p.audit,
			Settings: p.config, Cluster: p.fleet}),
		Trials: &doctor.Trials{Settings: p.config, Clock: p.clock, SignIn: p.signIn, Registry: p.registry,
			Authorizer: p.authorizer, SCIM: p.scim, Fleet: p.fleet, Revalidation: p.revalidation},
	})

	// Not in serveControl: the old process of an upgrade forwards the requests that it held as soon as this one runs.
	p.controlHandler = p.handover.Handler(handover.Control, p.control.AsRoot())
	return nil
}

// operator implements the interfaces Actor, Work, Node and Explainer of package server.
type operator struct {
	*proxyProcess
	explainer *explain.Explainer
	leader    *drill.Leader
}

func (p operator) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	if err := p.cluster.Waiting(); err != nil {
		return api.KillResult{}, err
	}
	return p.orders.Kill(ctx, req, by)
}

func (p operator) CreateSession(_ context.Context, req api.CreateSessionRequest,
	by api.Caller) (api.CreateSessionResult, error) {
	s, err := p.registry.CreateByOperator(req, by)
	if err != nil {
		return api.CreateSessionResult{}, err
	}
	return api.CreateSessionResult{Session: p.view.Session(s, nil), CA: string(p.certs.Gateway.Authorities()),
		Gateway: p.config.Load().Gateway()}, nil
}

func (p operator) Processes(ctx context.Context, q api.ProcessQuery) (api.ProcessList, error) {
	return p.orders.Processes(ctx, q)
}

func (p operator) Keep(ctx context.Context, req api.KeepRequest, by api.Caller) error {
	owner, service := p.logins.Owner(ctx, req.Login)
	return p.audit.Kept(owner, service, req, by)
}

func (p operator) ClearStatements(ctx context.Context, req api.ClearRequest, by api.Caller) api.ClearResult {
	return p.orders.Clear(ctx, req, by)
}

func (p operator) Drill(ctx context.Context, by api.Caller) (api.DrillResult, error) {
	return p.leader.Drill(ctx, by)
}

func (p operator) Checks(ctx context.Context) []api.Check { return p.doctor.Checks(ctx) }

func (p operator) Explain(ctx context.Context, q api.ExplainQuery) (api.Explanation, error) {
	return p.explainer.Explain(ctx, q)
}

func (p operator) LastCuts() *api.ReloadCuts { return p.lastReload.Load().Cuts() }

func (p operator) Drain(req api.DrainRequest, by api.Caller) (api.DrainResult, error) {
	order, change := &api.Drain{Since: time.Now(), By: by.Name}, "started draining"
	if req.Undo {
		if p.fleet.Drain.IsStopping() {
			return api.DrainResult{}, &api.Error{Code: api.CodeUnavailable, Message: "the agent is stopping",
				Hint: "it will be ready again after its next start"}
		}
		order, change = nil, "stopped draining"
	}
	if p.fleet.Drain.Set(order) {
		p.fleet.Publish()
		p.log.Info("drain changed", "draining", !req.Undo, "by", by.Name)
		p.audit.ClusterChanged(by, "node "+p.initial.Name+" "+change)
	}

	res := api.DrainResult{Node: p.initial.Name, Drain: p.fleet.Drain.Current()}
	if res.Drain != nil {
		res.Warning = p.cluster.StopWarning(p.fleet.Get().IsDraining)
	}
	return res, nil
}
