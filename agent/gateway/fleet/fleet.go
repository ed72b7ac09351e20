// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package fleet publishes this node's offer to the other nodes, and provides the cluster-wide catalog to the agent's
// components. Without a cluster, the catalog contains only this node.
package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/certificates"
	"github.com/curfew-proxy/curfew/agent/gateway/succession"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Config is what a Fleet needs.
type Config struct {
	Settings     *settings.Live
	Certificates *certificates.Manager
	Table        *session.Table
	Node         *cluster.Node // nil: this node is in no cluster
	Clock        session.Clock
	Log          *slog.Logger

	Health       api.Health // until PublishHealth
	HasRunBefore bool       // with this state directory
}

// Fleet is safe for concurrent use.
type Fleet struct {
	*catalog.Source
	Succession *succession.Keeper
	Drain      Drain

	cfg     Config
	history *serviceHistory

	configured atomic.Pointer[catalog.Offer] // the part of the offer that comes from the configuration
	omitted    atomic.Int64                  // services and connectors that do not fit into the offer
	connectors atomic.Pointer[[]catalog.Connector]
	health     atomic.Pointer[api.Health]
	drill      atomic.Pointer[api.LastDrill] // the last one that this node has led

	// Each has room for one: the catalog has changed.
	forRevoker, forRetired, forSuccession chan struct{}
}

// New returns a Fleet with the offer of the initial settings.
func New(c Config) *Fleet {
	initial := c.Settings.Initial
	f := &Fleet{cfg: c, history: readServiceHistory(initial.State, c.HasRunBefore, c.Clock.Wall()),
		forRevoker: make(chan struct{}, 1), forRetired: make(chan struct{}, 1), forSuccession: make(chan struct{}, 1)}
	f.Source = catalog.NewSource(f.self, c.Node.Offers)
	f.Succession = succession.New(succession.Config{State: initial.State, Node: c.Certificates.Node, Clock: c.Clock,
		Log: c.Log, Catalog: f.Source, Member: f})

	f.configure(offerOf(initial, initial))
	f.connectors.Store(new([]catalog.Connector))
	f.health.Store(&c.Health)
	return f
}

func (f *Fleet) self() catalog.Member {
	o := *f.configured.Load()
	o.Connectors = *f.connectors.Load()
	o.Health = *f.health.Load()
	o.Drill = f.drill.Load()
	o.MarkKey = tunnelhello.MarkKey(f.cfg.Certificates.Node.ResetKey())
	o.Fingerprint, o.Draining = api.FingerprintOf(f.cfg.Certificates.Gateway.Chain()...), f.Drain.Current() != nil
	o.Anchor = api.FingerprintOf(f.cfg.Certificates.Shown().Anchor)
	o.Endorsement = f.Succession.Own()
	o.TunnelsByHost = true
	return catalog.Member{ID: f.cfg.Certificates.Node.ID(), Name: f.cfg.Settings.Initial.Name, Reachable: true, Offer: &o}
}

// Offer returns what this node publishes: at most cluster.MaxOffer bytes.
func (f *Fleet) Offer() []byte {
	data, omitted := f.self().Encode(cluster.MaxOffer)
	f.omitted.Store(int64(omitted))
	return data
}

// Prepare makes the offer of a new configuration.
func (f *Fleet) Prepare(c *settings.Proxy) (use func(), err error) {
	offer := offerOf(c, f.cfg.Settings.Initial)
	return func() {
		f.configure(offer)
		f.Publish()
	}, nil
}

// configure takes the offer of a configuration into use.
func (f *Fleet) configure(offer *catalog.Offer) {
	f.history.update(offer.SSHAndKubernetes(), f.cfg.Clock.Wall())
	offer.ServiceRemovedAt = f.history.RemovedAt
	f.configured.Store(offer)
}

// Publish tells all members of a change at this node. It does not block.
func (f *Fleet) Publish() {
	f.OffersChanged()
	f.cfg.Node.Publish()
}

// PublishHealth tells all members of this node's health.
func (f *Fleet) PublishHealth(h api.Health) {
	f.health.Store(new(catalog.Brief(h)))
	f.Publish()
}

// PublishConnectors tells all members of the connectors that this node knows.
func (f *Fleet) PublishConnectors(roster []catalog.Connector) {
	f.connectors.Store(&roster)
	f.Publish()
}

// Connectors returns the last value of PublishConnectors. The caller must not change it.
func (f *Fleet) Connectors() []catalog.Connector { return *f.connectors.Load() }

// PublishDrill tells all members of a drill that this node has led.
func (f *Fleet) PublishDrill(d *api.LastDrill) {
	f.drill.Store(d)
	f.Publish()
}

// OffersChanged notes that a member or its offer has changed. It does not block.
func (f *Fleet) OffersChanged() {
	f.Changed()
	for _, c := range []chan struct{}{f.forRevoker, f.forRetired, f.forSuccession} {
		wait.Wake(c)
	}
}

// ProvidersChanged gets a value when the members' providers may have changed. It can have only one reader.
func (f *Fleet) ProvidersChanged() <-chan struct{} { return f.forRevoker }

// SaveHistory stores which SSH and Kubernetes services this node has. It must not run beside a reload.
func (f *Fleet) SaveHistory() error { return f.history.save(f.cfg.Settings.Initial.State) }

// RunSuccession runs Succession until ctx is done.
func (f *Fleet) RunSuccession(ctx context.Context) error {
	return f.Succession.Run(ctx, f.forSuccession)
}

// retiredPause limits how often changes of the members make a node look at all its sessions.
const retiredPause = 5 * time.Second

// EndRetired ends the sessions of a provider when the last member with it has gone or given it up, until ctx is done.
func (f *Fleet) EndRetired(ctx context.Context, revoker *revocation.Revoker) error {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.forRetired:
			if due == nil && f.cfg.Node != nil {
				due = time.After(retiredPause)
			}
		case <-due:
			due = nil
			if f.cfg.Node.Ready() == nil {
				revoker.EndOrphaned(nil, identity.ProviderRemovedEnd())
			}
		}
	}
}

// Problems returns what is wrong between the settings of the members.
func (f *Fleet) Problems() []api.Problem {
	list := slices.Concat(f.Get().SharedNames(), f.Get().DisputedConnectors(), f.Get().Drift(), f.Get().SharedAuthorities())
	n, connectors := int(f.omitted.Load()), len(*f.connectors.Load())
	if min(n, connectors) > 0 {
		list = append(list, api.Problem{About: "connectors", Hint: "have more of them share a token, or shorten their labels",
			Text: fmt.Sprintf("this node can't announce %d of them to other nodes, because a node publishes at most %d KiB",
				min(n, connectors), cluster.MaxOffer>>10)})
	}
	if n -= connectors; n > 0 {
		list = append(list, api.Problem{About: "services", Hint: "move some to another node, or shorten their rules",
			Text: fmt.Sprintf("other nodes don't list the last %d, because a node publishes at most %d KiB",
				n, cluster.MaxOffer>>10)})
	}
	return list
}
