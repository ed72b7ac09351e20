// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/succession"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// fleet publishes this node's offer, and gives the parts the catalog of all members. It implements identity.Cluster.
// Without a cluster, the catalog has only this node.
type fleet struct {
	*environment
	*catalog.Source
	certs    *certificates
	draining *drainState
	node     *cluster.Node // nil: this node is in no cluster

	succession *succession.Keeper
	history    *serviceHistory
	grantsOf   func(*session.Identity) []session.TimedGrant

	configured atomic.Pointer[catalog.Offer] // the part of the offer that comes from the configuration
	omitted    atomic.Int64                  // services and connectors that do not fit into the offer
	connectors atomic.Pointer[[]catalog.Connector]
	health     atomic.Pointer[api.Health]
	drill      atomic.Pointer[api.LastDrill] // the last one that this node has led

	// Each has room for one: the catalog has changed.
	forRevoker, forRetired, forSuccession chan struct{}
}

func newFleet(env *environment, certs *certificates, draining *drainState, history *serviceHistory) *fleet {
	f := &fleet{environment: env, certs: certs, draining: draining, history: history,
		forRevoker: make(chan struct{}, 1), forRetired: make(chan struct{}, 1), forSuccession: make(chan struct{}, 1)}
	f.Source = catalog.NewSource(f.self, func() []cluster.Offer { return f.node.Offers() })
	f.succession = succession.New(succession.Config{State: env.initial.State, Node: certs.node, Now: env.clock.Wall,
		Log: env.log, Gateway: certs.shown, Catalog: f.Get, Publish: f.publish})
	f.configure(env.initial.offer(env.initial))
	f.connectors.Store(new([]catalog.Connector))
	f.health.Store(new(health.Enforcement(env.initial.Enforcement != config.EnforceUserspace, false)))
	return f
}

func (f *fleet) self() catalog.Member {
	o := *f.configured.Load()
	o.Connectors = *f.connectors.Load()
	o.Health = *f.health.Load()
	o.Drill = f.drill.Load()
	o.MarkKey = tunnelhello.MarkKey(f.certs.node.ResetKey())
	o.Fingerprint, o.Draining = api.FingerprintOf(f.certs.gateway.Chain()...), f.draining.current() != nil
	o.Anchor = api.FingerprintOf(f.certs.shown().Anchor)
	o.Endorsement = f.succession.Own()
	o.TunnelsByHost = true
	o.SparesProcesses = true
	return catalog.Member{ID: f.certs.node.ID(), Name: f.initial.Name, Reachable: true, Offer: &o}
}

// encodeOffer is cluster.Config.Offer.
func (f *fleet) encodeOffer() []byte {
	data, omitted := f.self().Encode(cluster.MaxOffer)
	f.omitted.Store(int64(omitted))
	return data
}

// prepare makes the offer of a new configuration.
func (f *fleet) prepare(c *runtimeConfig) (use func(), err error) {
	offer := c.offer(f.initial)
	return func() {
		f.configure(offer)
		f.publish()
	}, nil
}

// configure takes the offer of a configuration into use.
func (f *fleet) configure(offer *catalog.Offer) {
	f.history.update(offer.SSHAndKubernetes(), f.clock.Wall())
	offer.ServiceRemovedAt = f.history.RemovedAt
	f.configured.Store(offer)
}

// publish tells all members of a change at this node. It does not block.
func (f *fleet) publish() {
	f.changed()
	f.node.Publish()
}

func (f *fleet) publishHealth(h api.Health) {
	f.health.Store(new(catalog.Brief(h)))
	f.publish()
}

func (f *fleet) publishDrill(d *api.LastDrill) {
	f.drill.Store(d)
	f.publish()
}

// changed is cluster.Config.OffersChanged.
func (f *fleet) changed() {
	f.Changed()
	for _, c := range []chan struct{}{f.forRevoker, f.forRetired, f.forSuccession} {
		wait.Wake(c)
	}
}

// retiredPause limits how often changes of the members make a node look at all its sessions.
const retiredPause = 5 * time.Second

// endRetired ends the sessions of a provider when the last member with it has gone or given it up, until ctx is done.
func (f *fleet) endRetired(ctx context.Context, revoker *revocation.Revoker) error {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.forRetired:
			if due == nil && f.node != nil {
				due = time.After(retiredPause)
			}
		case <-due:
			due = nil
			if f.node.Ready() == nil {
				revoker.EndOrphaned(nil, identity.ProviderRemovedEnd())
			}
		}
	}
}

// ID implements identity.Cluster.
func (f *fleet) ID() string {
	if f.node == nil {
		return ""
	}
	return f.certs.node.Cluster()
}

// CatalogFor implements identity.Cluster.
func (f *fleet) CatalogFor(s session.Session, source netip.AddrPort) api.Catalog {
	c := f.Get().For(s, source.Addr(), f.clock.Wall(), f.grantsOf(&s.Identity)...)
	c.Cluster = f.ID()
	return c
}

// catalogWithClosed is identity.Config.CatalogWithClosed.
func (f *fleet) catalogWithClosed(s session.Session, source netip.AddrPort) api.Catalog {
	c := f.Get().WithClosed(s, source.Addr(), f.clock.Wall(), f.grantsOf(&s.Identity)...)
	c.Cluster = f.ID()
	return c
}

// Gateways implements identity.Cluster.
func (f *fleet) Gateways() []api.CatalogNode { return f.Get().Gateways() }

// sites is identity.Config.Sites.
func (f *fleet) sites() (list []identity.Site) {
	for _, s := range f.Get().Sites() {
		list = append(list, identity.Site(s))
	}
	return list
}

func (f *fleet) problems() []api.Problem {
	list := slices.Concat(f.Get().SharedNames(), f.Get().DisputedConnectors(), f.Get().Drift(), f.Get().SharedAuthorities())
	n, connectors := int(f.omitted.Load()), len(*f.connectors.Load())
	if min(n, connectors) > 0 {
		list = append(list, api.Problem{About: "connectors", Hint: "let more of them share a token, or shorten their labels",
			Text: fmt.Sprintf("other nodes do not learn of %d from this one, because a node publishes at most %d KiB",
				min(n, connectors), cluster.MaxOffer>>10)})
	}
	if n -= connectors; n > 0 {
		list = append(list, api.Problem{About: "services", Hint: "move some to another node, or shorten their rules",
			Text: fmt.Sprintf("other nodes do not list the last %d, because a node publishes at most %d KiB",
				n, cluster.MaxOffer>>10)})
	}
	return list
}

// comparedCluster is a control.Cluster whose list of nodes also has their health, and warns of their settings.
type comparedCluster struct {
	*cluster.Node
	fleet *fleet
}

// Nodes implements control.Cluster.
func (c comparedCluster) Nodes() api.ClusterInfo {
	info := c.Node.Nodes()
	if err := c.Waiting(); err != nil {
		info.Ready = false
		info.Waiting = err.Error() + "; " + health.HintOf(err)
	}
	for _, p := range c.fleet.problems() {
		info.Warnings = append(info.Warnings, p.String()+"; "+p.Hint)
	}

	members := c.fleet.Get()
	info.Drill = members.LastDrill()
	for i, n := range info.Nodes {
		if n.State == api.NodeAlive {
			info.Nodes[i].Health = members.HealthOf(n.ID)
		}
	}
	return info
}

// offer translates the configuration for package catalog. The addresses are those of the initial configuration.
func (r *runtimeConfig) offer(initial *runtimeConfig) *catalog.Offer {
	o := &catalog.Offer{Address: initial.gateway(), Direct: initial.directAddress()}
	o.Settings = previousSettings(r.Config)
	o.SettingsInEffect = sharedSettings(r.Config)
	o.Groups, o.AnyGroup = r.policy().Groups()
	o.ForbidKeepActive = r.Sessions.ForbidKeepActive
	for _, p := range r.Providers {
		o.Providers = append(o.Providers, catalog.Provider{Name: p.Name, Issuer: p.Issuer,
			Every: api.Seconds(p.Revalidate.Every), Grace: api.Seconds(p.Revalidate.Grace)})
	}
	for _, g := range r.Grants {
		o.Grants = append(o.Grants, catalog.Grant{Name: g.Name, OnlyRoot: g.Give == "" && g.Take == ""})
	}
	for _, m := range r.Machines {
		o.Machines = append(o.Machines, m.Name)
		if !slices.ContainsFunc(o.MachineIssuers, func(p catalog.Provider) bool { return p.Issuer == m.Issuer }) {
			o.MachineIssuers = append(o.MachineIssuers, catalog.Provider{Name: m.Name, Issuer: m.Issuer})
		}
	}
	for i := range r.Services {
		s := &r.Services[i]
		list := &o.Services
		if s.Connectors != nil {
			list = &o.ForConnectors
		}

		rule := previousRule(*s)
		inEffect := ruleHash(*s)
		if inEffect == rule {
			inEffect = ""
		}
		*list = append(*list, catalog.Service{Service: userService(s), Local: s.Local, Connectors: s.Connectors,
			Listen: s.Listen, PlainListen: s.PlainListen, Upstream: s.Upstream, Allow: s.Allow,
			Rule: rule, RuleInEffect: inEffect,
			Ports: initial.portsOf(s), TrustedOrigins: s.TrustedOrigins, ReplicaGroup: s.ReplicaGroup,
			AccountRules: accountRules(s), Authority: r.authorityOf(s), Processes: s.Processes != ""})
	}
	return o
}

// authorityOf returns the fingerprint of a service's authority, or "".
func (r *runtimeConfig) authorityOf(s *config.Service) string {
	if r.ServiceOf(s.Name) == nil { // no namesake, so the settings can be those of an earlier release
		return cmp.Or(r.Authorities[s.Key()], r.Authorities[s.Name])
	}
	return r.Authorities[s.Key()]
}

// directAddress returns the host:port at which clients reach this node and no other, or "" without a cluster.
func (r *runtimeConfig) directAddress() string {
	host, _, err := net.SplitHostPort(r.Cluster.Advertise)
	if err != nil {
		return ""
	}
	for _, a := range r.Listen {
		switch {
		case a.Addr().IsUnspecified():
			return net.JoinHostPort(host, strconv.Itoa(int(a.Port())))
		case !a.Addr().IsLoopback() && !a.Addr().IsLinkLocalUnicast():
			return a.String()
		}
	}
	return r.Listen[0].String()
}

// A restart makes a node forget who has used its SSH and Kubernetes services, so a kill names all of them. That misses a
// service which the node no longer has. So the node stores when it last lost one, and publishes that time.

const serviceHistoryFile = "service-history.json" // in the state directory

// serviceHistory is about a node's SSH and Kubernetes services. Later releases read it. Only one goroutine may use it
// at a time.
type serviceHistory struct {
	Keys      []string  `json:"keys,omitempty"`      // see catalog.Offer.SSHAndKubernetes
	RemovedAt time.Time `json:"removed_at,omitzero"` // see catalog.Offer.ServiceRemovedAt

	saved bool
}

// readServiceHistory assumes a removal just now if the history is damaged, or missing at a node that has run before.
func readServiceHistory(state string, hasRunBefore bool, now time.Time) *serviceHistory {
	content, err := os.ReadFile(filepath.Join(state, serviceHistoryFile))
	if errors.Is(err, fs.ErrNotExist) && !hasRunBefore {
		return &serviceHistory{}
	}

	h := &serviceHistory{saved: true}
	if err != nil || json.Unmarshal(content, h) != nil {
		return &serviceHistory{RemovedAt: now}
	}
	return h
}

// update takes the services of a new configuration. It does not touch the disk.
func (h *serviceHistory) update(keys []string, now time.Time) {
	if slices.Equal(h.Keys, keys) {
		return
	}

	if slices.ContainsFunc(h.Keys, func(key string) bool { return !slices.Contains(keys, key) }) {
		h.RemovedAt = now
	}
	h.Keys = keys
	h.saved = false
}

// save writes the history if it has changed.
func (h *serviceHistory) save(state string) error {
	if h.saved {
		return nil
	}

	path := filepath.Join(state, serviceHistoryFile)
	content, _ := json.Marshal(h) // none of its types can fail
	if err := atomicfile.Write(path, content); err != nil {
		_ = os.Remove(path) // an outdated file could hide a removal
		return err
	}

	h.saved = true
	return nil
}
