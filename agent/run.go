// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
)

// tasks are the goroutines of the proxy process. The first error ends all of them.
type tasks struct {
	ctx    context.Context
	cancel context.CancelFunc
	group  *errgroup.Group
	log    *slog.Logger

	// An upgrade stops these groups of tasks one after the other. Each function returns when its tasks have.
	stopProviders, stopDeciding, stopCluster, stopStore, stopTable, stopReporting func()
}

type task = func(context.Context) error

func newTasks(ctx context.Context, log *slog.Logger) *tasks {
	t := &tasks{log: log}
	ctx, t.cancel = context.WithCancel(ctx)
	t.group, t.ctx = errgroup.WithContext(ctx)
	return t
}

// start starts tasks. It returns a function that stops only them. Their errors then end nothing else.
func (t *tasks) start(list ...task) (stop func()) {
	ctx, cancel := context.WithCancel(t.ctx)
	done := make(chan struct{}, len(list))
	for _, run := range list {
		t.group.Go(func() error {
			defer func() { done <- struct{}{} }()
			err := run(ctx)
			if err != nil && ctx.Err() != nil && t.ctx.Err() == nil { // such as the last write on a full disk
				t.log.Error("a part has not shut down cleanly", "error", err)
				return nil
			}
			return err
		})
	}
	return func() {
		cancel()
		for range list {
			<-done
		}
	}
}

func (t *tasks) stop() {
	t.cancel()
	_ = t.group.Wait() // run has returned the error
}

// run runs all parts. It returns when the process has drained, or with the error of the first part that fails.
func (p *proxyProcess) run() error {
	t := p.tasks
	p.fleet.changed() // the stored offers are known now
	if p.old != nil {
		release := p.handover.HoldRequests()
		t.start(func(ctx context.Context) error { p.cluster.AwaitMembers(ctx); release(); return nil })
	}
	t.stopReporting = t.start(p.trail.Run, p.trailMark().Run, p.terminator.Run,
		func(ctx context.Context) error { return p.audit.KeepSums(ctx, p.initial.State, p.old != nil) })
	t.stopTable = t.start(p.table.Run)
	t.stopStore = t.start(p.store.Run)
	t.stopCluster = t.start(func(ctx context.Context) error {
		if p.cluster == nil {
			return nil
		}
		return p.cluster.Run(ctx)
	})
	p.recordFirstConfig() // before it admits anybody
	t.stopDeciding = t.start(p.forward.Run, p.authorizer.Run, p.reviewAdopted, p.runTokens, p.wiper.Run, p.signIn.Run,
		p.orders.Run, p.logins.Run, p.revoker.Run, p.signals.Run, p.scim.Run, p.hub.Run, p.reloads, p.publishHealth,
		p.auditSearch.Run, p.pauses.Run, p.sshAccounts.records.Run,
		func(ctx context.Context) error { return p.fleet.endRetired(ctx, p.revoker) },
		func(ctx context.Context) error { return p.fleet.succession.Run(ctx, p.fleet.forSuccession) },
		func(ctx context.Context) error { return p.certs.renew(ctx, p.cluster, p.metrics, p.fleet.publish) })
	t.start(p.proxy.Run, p.gateway.Run, p.serveControl, p.serveMetrics, p.handover.Run, p.handovers, p.drain,
		func(ctx context.Context) error { return p.enforcer.Run(ctx, p.proxy.Probe) })
	p.serving.Store(true)
	if err := p.enforcer.Ready(); err != nil {
		return err
	}
	p.log.Info("serving", "name", p.initial.Name, "version", p.version, "listeners", p.proxy.Addrs(),
		"fingerprint", api.FingerprintOf(p.certs.gateway.Chain()...).String())
	defer p.handover.Flush()
	return t.group.Wait()
}

// runTokens first loads the tokens after an upgrade. That can take seconds, in which the process serves.
func (p *proxyProcess) runTokens(ctx context.Context) error {
	if p.old != nil {
		if err := p.loadTokens(); err != nil { // as when their key is lost: the sessions end if they must be confirmed
			p.log.Error("tokens not loaded: sessions cannot be revalidated", "error", err)
		}
	}
	return p.tokens.Run(ctx)
}

// drain waits until the privileged process says drain. It then gives connections time to end by themselves, and
// stops the process.
func (p *proxyProcess) drain(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-p.enforcer.Drain():
	}
	defer p.tasks.cancel()
	p.draining.stop()
	p.fleet.publish()
	timeout := p.config.Load().Limits.DrainTimeout
	p.log.Info("draining", "timeout", timeout)
	if p.cluster != nil {
		defer p.cluster.Leave() // after the last connection: the node takes part until then
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	go func() {
		select {
		case <-p.enforcer.Hurry():
			cancel()
		case <-ctx.Done():
		}
	}()

	lastOrders, giveUp := context.WithCancel(p.tasks.ctx)
	defer giveUp()
	context.AfterFunc(ctx, func() { time.AfterFunc(lastOrdersTime, giveUp) })
	context.AfterFunc(ctx, func() { p.drained.Store(true) })

	p.handover.AwaitOldProcesses(ctx)
	if err := p.proxy.WindDown(ctx); err != nil {
		p.log.Warn("connections cut at the end of draining", "error", err)
	}
	p.awaitOrders(lastOrders)
	p.terminator.Statements.Close()
	return p.enforcer.Goodbye()
}

// lastOrdersTime is how long orders may outlast the drain. They share it with the last cancels of statements, so that
// the stop stays within the privileged process's margin.
const lastOrdersTime = 4 * time.Second

// awaitOrders waits for the records of the orders and ends that are under way. They may have cut the last connection.
func (p *proxyProcess) awaitOrders(ctx context.Context) {
	if err := p.terminator.ApplyLocalKills(); err != nil {
		p.log.Warn("local kills are left to the next start", "error", err)
	}
	if p.orders.Settle(ctx) != nil {
		p.log.Warn("orders are unfinished at the end of draining: the audit trail may lack them")
	}
	p.awaitEnds(ctx)
}

// drainState says whether the node is out of service. The zero value is ready. It is safe for concurrent use.
type drainState struct {
	ordered  atomic.Pointer[api.Drain] // by "curfew drain"
	stopping atomic.Pointer[api.Drain] // by a signal; it ends with this process
}

// get returns the order of an administrator, or nil. The caller must not change it.
func (d *drainState) get() *api.Drain { return d.ordered.Load() }

// set replaces the order; nil lifts it. It keeps an earlier order, and reports whether anything has changed.
func (d *drainState) set(order *api.Drain) (changed bool) {
	if order == nil {
		return d.ordered.Swap(nil) != nil
	}
	return d.ordered.CompareAndSwap(nil, order)
}

// stop notes that the process is stopping.
func (d *drainState) stop() { d.stopping.Store(&api.Drain{Since: time.Now()}) }

// current returns why the node drains, or nil.
func (d *drainState) current() *api.Drain {
	if stopping := d.stopping.Load(); stopping != nil {
		return stopping
	}
	return d.get()
}

// orderDrain is control.Config.Drain.
func (p *proxyProcess) orderDrain(req api.DrainRequest, by api.Caller) (api.DrainResult, error) {
	order, change := &api.Drain{Since: time.Now(), By: by.Name}, "drains"
	if req.Undo {
		if p.draining.stopping.Load() != nil {
			return api.DrainResult{}, &api.Error{Code: api.CodeUnavailable, Message: "the agent is stopping",
				Hint: "it is ready again after its next start"}
		}
		order, change = nil, "no longer drains"
	}
	if p.draining.set(order) {
		p.fleet.publish()
		p.log.Info("drain changed", "draining", !req.Undo, "by", by.Name)
		p.audit.ClusterChanged(by, "node "+p.initial.Name+" "+change)
	}
	return api.DrainResult{Node: p.initial.Name, Drain: p.draining.current()}, nil
}
