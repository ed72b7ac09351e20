// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/explain"
	"github.com/curfew-proxy/curfew/agent/authz/grants"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/health/direct"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func (p *proxyProcess) setUpPolicy() error {
	p.authorizer = authz.NewAuthorizer(authz.AuthorizerConfig{Table: p.table, Clock: p.clock, Log: p.log,
		Count: p.metrics.PolicyAnswer, Cut: p.terminator.Cut, SetDeadline: p.setPolicyEnd, Labels: p.hub.Labels,
		RequestRefused: p.recordRefusedRequest, RequestGranted: p.recordGrantedRequest, OfferedGrants: p.offeredGrants})
	return useNow(p.authorizer.Prepare(p.initial.policy()))
}

// newGrantKeeper makes the part that gives and revokes grants.
func (p *proxyProcess) newGrantKeeper() *grants.Keeper {
	return grants.New(grants.Config{Table: p.table, Clock: p.clock, Orders: p.orders, Recorder: p.audit,
		Waiting: p.cluster.Waiting, Offered: p.offeredGrants,
		Declared:  func() []config.Grant { return p.config.Load().Grants },
		ReadersOf: p.readersOfGrant,
	})
}

func (p *sessionParts) offeredGrants() []api.GrantNeed { return p.fleet.Get().OfferedGrants() }

func (p *sessionParts) readersOfGrant(name string) (all, ssh, clusters []string) {
	return p.fleet.Get().ReadersOf(name)
}

// usesDashboard is identity.Config.IsAdmin. Givers and takers get the link, but no other right of an administrator.
func (p *sessionParts) usesDashboard(s session.Session, source netip.AddrPort) bool {
	give, take := p.authorizer.GrantRights(s, source)
	return len(give)+len(take) > 0 || p.isAdmin(s, source)
}

// reviewGrants is session.TableConfig.OnGrant.
func (p *sessionParts) reviewGrants(holder session.Identity) {
	if p.authorizer != nil { // before that, nothing is open
		p.authorizer.ReviewGrants(context.Background(), holder)
	}
}

// recordGrantedRequest is authz.AuthorizerConfig.RequestGranted.
func (p *proxyProcess) recordGrantedRequest(r *authz.OpenRequest, s session.Session, grants []string) {
	p.audit.RequestGranted(&s, r.Service, r.Source, r.Method, r.Path, grants)
}

// grantEnd is identity.Config.GrantEnd.
func (p *proxyProcess) grantEnd(s session.Session, source netip.Addr, service string, limit time.Time) *api.AccessEnd {
	return p.fleet.Get().GrantEnd(catalog.EndsQuery{Session: s, Source: source, Service: service,
		Grants: p.table.GrantsOf(&s.Identity), Now: p.clock.Wall(), Limit: limit})
}

// setPolicyEnd is authz.AuthorizerConfig.SetDeadline. An end by a revocation needs a proof.
func (p *sessionParts) setPolicyEnd(c *session.Connection, end session.ConnectionEnd) {
	if end.Why != nil && session.ReasonOf(end.Why) == session.ReasonGrantRevoked {
		p.orders.CutRevoked(c, end.Why)
		return
	}
	p.terminator.SetDeadline(c, end)
}

// accountHint is proxy.Config.AccountHint.
func (p *sessionParts) accountHint(s session.Session, service, account string, source netip.AddrPort) string {
	need, found := p.authorizer.GrantForAccount(s, service, account, source)
	if !found {
		return ""
	}
	return endtext.GrantHint(need)
}

// dropDoubtfulGrants deletes the grants among the stored cutoffs if this node may have lost or missed their
// revocations. Other nodes give back those that they have, together with the revocations.
func (p *proxyProcess) dropDoubtfulGrants(stored []session.Cutoff) (kept []session.Cutoff, _ error) {
	if !p.store.Restored() && !p.cluster.BreaksPromise() {
		return stored, nil
	}

	var dropped []session.Cutoff
	for _, w := range stored {
		if w.IsGrant() {
			dropped = append(dropped, w)
		} else {
			kept = append(kept, w)
		}
	}
	return kept, p.store.DeleteCutoffs(dropped)
}

// offerExplanations lets operators and other nodes ask about the rules.
func (p *proxyProcess) offerExplanations(c *control.Config) {
	c.Explainer = control.Explainer{Explain: p.newExplainer().Explain, TryReload: p.tryReload,
		LastCuts: func() *api.ReloadCuts { return p.config.Load().reload.Cuts() }}
}

func (p *proxyProcess) newExplainer() *explain.Explainer {
	return explain.New(explain.Config{
		Fanout: p.fanout, Table: p.table, Clock: p.clock, Authorizer: p.authorizer,
		Service:        func(name string) (*config.Service, string) { return p.config.Load().FindService(name) },
		Services:       func() []api.ServiceInfo { return p.fleet.Get().Services() },
		Admit:          p.cluster.Admit,
		Near:           p.orders.Near,
		Unlisted:       func(id roster.ID) bool { return !p.fleet.Get().HasOffer(id) },
		ConnectorReady: p.hub.Ready,
		WayAround:      wayAround,
	})
}

// wayAround is explain.Config.WayAround.
func wayAround(ctx context.Context, s *config.Service) api.WayAround {
	if s.Connectors != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: its server is behind a connector"}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second) // for the host name
	defer cancel()
	server, err := direct.FindServer(ctx, s.Upstream, uint32(os.Geteuid()))
	if err != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: " + err.Error()}
	}

	if outside := server.Outside(); len(outside) > 0 {
		return api.WayAround{State: api.AroundOutside, Text: "its server listens at " + listing.FirstFew(outside, ", ") +
			", so other hosts reach it unless a firewall stops them"}
	}
	return api.WayAround{State: api.AroundLoopback,
		Text: "its server listens on loopback only, where the host's own users reach it unless a firewall stops them"}
}

// portsOf returns the ports that the URLs of a web application can have, and none for other services.
func (r *runtimeConfig) portsOf(s *config.Service) (ports []uint16) {
	if s.Protocol != config.ProtocolHTTP {
		return nil
	}
	if s.PublicPort != 0 {
		ports = append(ports, uint16(s.PublicPort))
	}
	for _, addr := range s.Listen {
		ports = append(ports, addr.Port())
	}
	if u, err := url.Parse(r.URL); err == nil {
		port, _ := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16) // the configuration was checked
		ports = append(ports, uint16(port))
	}
	for _, addr := range r.Listen {
		ports = append(ports, addr.Port())
	}
	return ports
}

// applicationName returns the name that the catalog has for a web application, and "" for other services.
func (r *runtimeConfig) applicationName(service string) string {
	switch s := r.ServiceOf(service); {
	case s == nil || s.Protocol != config.ProtocolHTTP || s.Kubernetes != nil:
		return ""
	case s.Local:
		return api.ServiceAt(service, r.Name)
	}
	return service
}

// rememberingPolicy is a proxy.Policy that also notes the web applications that sessions use. The note comes before
// the request is forwarded.
type rememberingPolicy struct {
	*authz.Authorizer
	table  *session.Table
	config func() *runtimeConfig
}

// Authorize implements proxy.Policy.
func (p rememberingPolicy) Authorize(s session.Session, service string, source netip.AddrPort) (string, error) {
	decision, err := p.Authorizer.Authorize(s, service, source)
	if name := p.config().applicationName(service); err == nil && name != "" && !slices.Contains(s.Applications, name) {
		p.table.NoteApplication(s.ID, name)
	}
	return decision, err
}

func (p *proxyProcess) proxyPolicy() rememberingPolicy {
	return rememberingPolicy{p.authorizer, p.table, p.config.Load}
}

func (p *proxyProcess) touch(id session.ID) { p.table.Touch(id, p.clock.Boot()) }

func (p *sessionParts) isAdmin(s session.Session, source netip.AddrPort) bool {
	return len(p.authorizer.Roles(s, source)) > 0
}

// accessEnds is identity.Config.AccessEnds.
func (p *proxyProcess) accessEnds(s session.Session, source netip.Addr, service string, limit time.Time) (
	_ []api.AccessEnd, allowed bool) {
	return p.fleet.Get().Ends(catalog.EndsQuery{Session: s, Source: source, Service: service,
		Grants: p.table.GrantsOf(&s.Identity),
		Now:    p.clock.Wall(), Limit: limit, Engine: p.authorizer.EngineEnd, InUse: p.authorizer.SSHLedger().InUse})
}

// notice is identity.Config.Notice.
func (p *proxyProcess) notice(s session.Session, service string) *api.Notice {
	grants := slices.DeleteFunc(p.table.GrantsOf(&s.Identity), func(g session.TimedGrant) bool {
		readers, _, _ := p.readersOfGrant(g.Name)
		return !slices.Contains(readers, service)
	})
	return p.notices.Latest(s.ID, service, grants, p.clock.Wall())
}
