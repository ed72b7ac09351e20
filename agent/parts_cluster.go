// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

// setUpCluster makes this node a member, if it is in a cluster. It uses no network yet.
func (p *proxyProcess) setUpCluster() {
	c := p.initial
	if !c.Cluster.Enabled() {
		p.fanout = fanout.Alone(roster.ID(p.certs.Node.ID()), c.Name)
		return
	}

	p.cluster = cluster.New(cluster.Config{
		Name: c.Name, Version: p.version, Dir: c.ClusterDir(), Replacement: p.replacement,
		Listen: c.Cluster.Listen, Advertise: c.Cluster.Advertise, Seeds: c.Cluster.Seeds,
		StartAlone: c.Cluster.StartAlone, ServeRemoved: c.Cluster.ServeRemoved, Size: c.Cluster.Size,
		Identity: p.certs.Node, Timebase: p.timebase, Table: p.table, Clock: p.clock, Log: p.log.With("part", "cluster"),
		Counts: &p.metrics.Cluster, Recorder: p.audit, Partition: p.config,
	})
	p.fanout = p.cluster.Fanout()
	p.table.Share(p.cluster)
}

// setUpCatalog makes the parts that know what the members serve, and which connectors they have.
func (p *proxyProcess) setUpCatalog() {
	p.fleet = fleet.New(fleet.Config{Settings: p.config, Certificates: p.certs, Table: p.table, Node: p.cluster,
		Clock: p.clock, Log: p.log, HasRunBefore: p.old != nil || configaudit.Exists(p.initial.State),
		Health: health.Enforcement(p.initial.Enforcement != config.EnforceUserspace, false)})
	p.tunnelEnds.AnswerMembers(p.fanout)
	p.notices.AnswerMembers(p.fanout)

	// Without a cluster, the hub stays empty.
	p.hub = hub.New(hub.Config{Dir: p.initial.ClusterDir(), Identity: p.certs.Node, Cluster: p.cluster,
		Catalog: p.fleet.Source, Settings: p.config, Clock: p.clock, Log: p.log.With("part", "connectors")})
}

// signIns implements cluster.SignIns.
type signIns struct{ p *proxyProcess }

func (signIns) NodeTagOf(r *http.Request) string { return identity.NodeTagOf(r) }
func (signIns) Begins(r *http.Request) bool      { return identity.BeginsSignIn(r) }
func (s signIns) HasRoom() bool                  { return health.HasRoom(s.p.initial.State) }
func (s signIns) Deputies() []string             { return s.p.fleet.Get().Deputies() }

func (signIns) WriteUnreachable(w http.ResponseWriter, r *http.Request) {
	identity.WriteNodeUnreachable(w, r)
}

// tokenKeys implements cluster.TokenKeys. After an upgrade the cluster runs before the tokens are loaded.
type tokenKeys struct{ *proxyProcess }

func (k tokenKeys) Key() ([]byte, time.Duration) {
	<-k.tokensLoaded
	return k.initial.TokenKey, k.tokens.UsefulFor()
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
func (p *proxyProcess) joinCluster(ctx context.Context) error {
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
	const what = "start_alone is set, but kills may have skipped this node: its stored sessions were dropped, " +
		"and it may be missing locks"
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
func (p *proxyProcess) clusterControl() server.Cluster {
	if p.cluster == nil {
		return nil
	}
	return operatedCluster{p.cluster, p}
}

// clusterSessions implements cluster.Sessions.
type clusterSessions struct{ *proxyProcess }

func (p clusterSessions) Match(req api.KillRequest) ([]session.ID, error) { return p.orders.Match(req) }
func (p clusterSessions) AppKey() ([]byte, error)                         { return p.appTokens.PublicKey() }
func (p clusterSessions) Leftovers() []byte                               { return p.orders.Leftovers() }
func (clusterSessions) HasLeftovers(b []byte) bool                        { return kill.HasLeftovers(b) }

func (p clusterSessions) Reconsider(ctx context.Context, who session.Recheck) ([]session.ID, error) {
	return p.revoker.ReconsiderHere(ctx, who)
}

// Outcome waits until the connections of sessions that another node has killed are destroyed here.
func (p clusterSessions) Outcome(ctx context.Context,
	endings []replication.EndedSession) (out replication.Outcome, err error) {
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

func (p clusterSessions) Cut(ctx context.Context, which func(service string) bool, why session.Reason) {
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

// setUpPauses makes the part that counts the pauses of this host.
func (p *proxyProcess) setUpPauses() {
	ledger := pauses.NewLedger(session.Origin{}, p.clock)
	if p.timebase != nil {
		ledger = p.timebase.Pauses()
	}

	p.pauses = pauses.NewWatcher(pauses.Config{Ledger: ledger, Table: p.table, Dir: p.initial.State, BootID: p.bootID,
		Log: p.log, WatchWall: pauses.WatchWall})
}

func (p *proxyProcess) watchPauses(ctx context.Context) error {
	return p.pauses.Run(ctx, func(more time.Duration) {
		p.terminator.CountPauses()
		p.tokens.CountPause(more)
	})
}

// operatedCluster implements server.Cluster.
type operatedCluster struct {
	*cluster.Node
	p *proxyProcess
}

// Nodes adds the health of the nodes, and warns of their settings.
func (c operatedCluster) Nodes() api.ClusterInfo {
	info := c.Node.Nodes()
	if err := c.Waiting(); err != nil {
		info.Ready = false
		info.Waiting = err.Error() + "; " + health.HintOf(err)
	}
	for _, p := range c.p.fleet.Problems() {
		info.Warnings = append(info.Warnings, p.String()+"; "+p.Hint)
	}

	members := c.p.fleet.Get()
	info.Drill = members.LastDrill()
	for i, n := range info.Nodes {
		if n.State == api.NodeAlive {
			info.Nodes[i].Health = members.HealthOf(n.ID)
		}
	}
	return info
}

func (c operatedCluster) Remove(ctx context.Context, req api.ClusterChange, by api.Caller) (api.KillResult, error) {
	res, err := c.Node.Remove(ctx, req)
	if err != nil {
		return api.KillResult{}, err
	}

	return c.p.concludeRemoval(kill.Request{
		By: by, End: session.End{Message: cluster.DescribeRemoval(req)}, Removed: res,
		Params:         api.KillRequest{Timeout: req.Timeout},
		Leftovers:      c.LeftoversOfRemoved(req.Remove),
		Connector:      strings.ToLower(req.Remove), // a repeated removal of a connector comes this way, too
		GoneConnectors: req.Reset,
	}), nil
}
