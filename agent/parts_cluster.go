// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// clusterDir is the directory of the node's keys and peers, in the state directory.
const clusterDir = "cluster"

// clusterConfig returns what package cluster needs. Some functions use parts that are made later: it calls them after Run.
func (p *proxyProcess) clusterConfig(timebase *replication.Timebase) cluster.Config {
	c := p.initial
	return cluster.Config{
		Name: c.Name, Version: p.version, Dir: filepath.Join(c.State, clusterDir),
		Listen: c.Cluster.Listen, Advertise: c.Cluster.Advertise, Seeds: c.Cluster.Seeds,
		StartAlone: c.Cluster.StartAlone, ServeRemoved: c.Cluster.ServeRemoved, Size: c.Cluster.Size,
		Identity: p.certs.node, Timebase: timebase, Table: p.table, Clock: p.clock, Log: p.log.With("part", "cluster"),
		Count: p.metrics.Cluster, Event: p.audit.Publish, Changed: p.audit.ClusterChanged,
		Match:     func(req api.KillRequest) ([]session.ID, error) { return p.orders.Match(req) },
		Leftovers: func() []byte { return p.orders.Leftovers() }, HasLeftovers: kill.HasLeftovers,
		Reconsider: func(ctx context.Context, who session.Match) ([]session.ID, error) {
			return p.revoker.ReconsiderHere(ctx, who)
		},
		Outcome: p.outcome, Cut: p.cutServices,
		AppKey:      func() ([]byte, error) { return p.appTokens.PublicKey() },
		StrictAfter: func() time.Duration { return p.config.Load().Cluster.StrictAfter },
		StrictKeys:  func() []string { return p.config.Load().strictServices() },
		DefaultKeys: func() []string { return p.config.Load().strictByDefault(c.Cluster) },
		OnlyStrict:  func() bool { return p.config.Load().onlyStrict(c.Cluster) },
		NodeTagOf:   identity.NodeTagOf, Unreachable: identity.WriteNodeUnreachable,
		Deputies: cluster.Deputies{BeginsSignIn: identity.BeginsSignIn,
			HasRoom: func() bool { return health.HasRoom(c.State) },
			List:    func() []string { return p.fleet.Get().Deputies() }},
		Tokens: tokenKeys{&p.signInParts, c.TokenKey}, Replacement: p.replacement,
	}
}

// tokenKeys implements cluster.TokenKeys. After an upgrade the cluster runs before the tokens are loaded.
type tokenKeys struct {
	*signInParts
	key []byte
}

func (k tokenKeys) Key() ([]byte, time.Duration) {
	<-k.tokensLoaded
	return k.key, k.tokens.UsefulFor()
}

func (k tokenKeys) Unlock(key []byte) error {
	<-k.tokensLoaded
	orphaned, err := k.tokens.Unlock(key)
	if len(orphaned) > 0 {
		k.revoker.EndOrphaned(orphaned, identity.ProviderRemovedEnd())
	}
	return err
}

func (k tokenKeys) DropLocked() {
	<-k.tokensLoaded
	k.tokens.DropLocked()
}

// joinCluster connects this node with the other members, if it is in a cluster.
func (p *sessionParts) joinCluster(ctx context.Context) error {
	if p.cluster == nil {
		return nil
	}
	return p.cluster.Join(ctx)
}

// dropPassedOver deletes the live ones of the stored sessions if this node will serve without the kills that it has
// missed. Other nodes give back those that have not ended.
func (p *proxyProcess) dropPassedOver(stored []session.Session) (kept []session.Session) {
	if !p.cluster.BreaksPromise() {
		return stored
	}
	const what = "start_alone is set, but kills may have passed this node over: " +
		"its stored sessions are dropped, and it may lack locks"
	p.log.Warn(what, "hint", "start the other nodes")
	p.audit.ClusterChanged(api.Caller{Name: "start_alone"}, what)
	for _, s := range stored {
		if s.Ended == nil {
			p.store.DeleteSoon(s.ID)
		} else {
			kept = append(kept, s)
		}
	}
	return kept
}

// clusterControl returns the cluster for the control API, or a nil interface if this node is in no cluster.
func (p *sessionParts) clusterControl() control.Cluster {
	if p.cluster == nil {
		return nil
	}
	return judgedCluster{comparedCluster{p.cluster, p.fleet}, p.concludeRemoval}
}

// outcome implements cluster.Config.Outcome. It waits until the connections of sessions that another node has killed are
// destroyed here.
func (p *sessionParts) outcome(ctx context.Context, endings []replication.EndedSession) (out replication.Outcome, err error) {
	out.Verified = true
	var errs []error
	for _, e := range endings {
		if e.Number == 0 {
			continue // it had no connections here
		}
		o, err := p.terminator.Wait(ctx, e.Number)
		if err != nil {
			errs, out.Verified = append(errs, err), false
			continue
		}
		errs = append(errs, o.Err)
		out.Verified = out.Verified && o.Verified
		destroyed, gone, left := o.Count()
		out.Destroyed, out.Gone, out.Left = out.Destroyed+destroyed, out.Gone+gone, out.Left+left
		out.Statements.Cancelled += o.Statements.Cancelled
		out.Statements.MayRun += o.Statements.MayRun
	}
	return out, errors.Join(errs...)
}

// cutServices ends the live connections of the services that which selects.
func (p *sessionParts) cutServices(ctx context.Context, which func(service string) bool, why session.Reason) {
	if p.table.Connections() == 0 {
		return
	}
	for _, e := range p.table.Select(session.Selector{All: true}, false) {
		for _, c := range e.Conns {
			if which(c.Service) {
				p.terminator.Cut(ctx, c, session.Refuse(why, nil))
			}
		}
	}
}

// newPauseWatcher makes the part that counts the pauses of this host. Timebase is nil without a cluster.
func (p *proxyProcess) newPauseWatcher(timebase *replication.Timebase, bootID string) *pauses.Watcher {
	ledger := pauses.NewLedger(session.Origin{}, p.clock)
	if timebase != nil {
		ledger = timebase.Pauses()
	}

	return pauses.NewWatcher(pauses.Config{Ledger: ledger, Table: p.table, Dir: p.initial.State, BootID: bootID,
		Log: p.log, WatchWall: pauses.WatchWall,
		Changed: func(more time.Duration) {
			p.terminator.CountPauses()
			p.tokens.CountPause(more)
		}})
}
