// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"log/slog"
	"sync"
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

	// An upgrade stops these groups one after the other.
	providers, deciding, cluster, store, table, reporting taskGroup
}

// taskGroup has tasks that can be stopped without the others. Their errors then end nothing else.
type taskGroup struct {
	cancel context.CancelFunc
	done   *sync.WaitGroup
}

// stop returns when the tasks have.
func (g taskGroup) stop() {
	g.cancel()
	g.done.Wait()
}

type task = func(context.Context) error

func newTasks(ctx context.Context, log *slog.Logger) *tasks {
	t := &tasks{log: log}
	ctx, t.cancel = context.WithCancel(ctx)
	t.group, t.ctx = errgroup.WithContext(ctx)
	return t
}

func (t *tasks) start(list ...task) taskGroup {
	ctx, cancel := context.WithCancel(t.ctx)
	done := new(sync.WaitGroup)
	done.Add(len(list))
	for _, run := range list {
		t.group.Go(func() error {
			defer done.Done()
			err := run(ctx)
			if err != nil && ctx.Err() != nil && t.ctx.Err() == nil { // such as the last write on a full disk
				t.log.Error("a component didn't shut down cleanly", "error", err)
				return nil
			}
			return err
		})
	}
	return taskGroup{cancel, done}
}

func (t *tasks) stop() {
	t.cancel()
	_ = t.group.Wait() // run has returned the error
}

// run runs all parts. It returns when the process has drained, or with the error of the first part that fails.
func (p *proxyProcess) run() error {
	t := p.tasks
	p.fleet.OffersChanged() // the stored offers are known now
	if p.old != nil {
		release := p.handover.HoldRequests()
		t.start(func(ctx context.Context) error { p.cluster.AwaitMembers(ctx); release(); return nil })
	}
	t.reporting = t.start(p.trail.Run, p.trailMark().Run, p.terminator.Run,
		func(ctx context.Context) error { return p.audit.KeepSums(ctx, p.initial.State, p.old != nil) })
	t.table = t.start(p.table.Run)
	t.store = t.start(p.store.Run)
	t.cluster = t.start(func(ctx context.Context) error {
		if p.cluster == nil {
			return nil
		}
		return p.cluster.Run(ctx)
	})
	p.recordFirstConfig() // before it admits anybody
	t.deciding = t.start(p.forward.Run, p.authorizer.Run, p.reviewAdopted, p.runTokens, p.wiper.Run, p.signIn.Run,
		p.orders.Run, p.logins.Run, p.revoker.Run, p.signals.Run, p.scim.Run, p.hub.Run, p.reloads, p.publishHealth,
		p.ledger.Run, p.auditSearch.Run, p.watchPauses, p.sshAccounts.Records.Run,
		func(ctx context.Context) error { return p.fleet.EndRetired(ctx, p.revoker) },
		p.fleet.RunSuccession,
		func(ctx context.Context) error {
			return p.certs.Renew(ctx, p.cluster, p.metrics.Cluster.Part("pki"), p.fleet.Publish)
		})
	t.start(p.proxy.Run, p.gateway.Run, p.serveControl, p.serveMetrics, p.handover.Run, p.handovers, p.drain,
		func(ctx context.Context) error { return p.enforcer.Run(ctx, p.proxy.Probe) })
	p.serving.Store(true)
	if err := p.enforcer.Ready(); err != nil {
		return err
	}
	p.log.Info("serving", "name", p.initial.Name, "version", p.version, "listeners", p.proxy.Addrs(),
		"fingerprint", api.FingerprintOf(p.certs.Gateway.Chain()...).String())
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
	p.fleet.Drain.Stop()
	p.fleet.Publish()
	timeout := p.config.Load().Limits.DrainTimeout
	p.log.Info("draining", "timeout", timeout)
	if warning := p.cluster.StopWarning(p.fleet.Get().IsDraining); warning != nil {
		p.log.Warn("this shutdown leaves the cluster without a majority", "warning", warning.Text, "hint", warning.Hint)
	}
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
		p.log.Warn("connections closed after draining", "error", err)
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
		p.log.Warn("local kills are deferred until the next start", "error", err)
	}
	if p.orders.Settle(ctx) != nil {
		p.log.Warn("termination requests were unfinished after draining and may be missing from the audit log")
	}
	p.awaitEnds(ctx)
}
