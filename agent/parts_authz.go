// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/health/direct"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/proxy"
)

func (p *proxyProcess) setUpPolicy() error {
	p.authorizer = authz.NewAuthorizer(authz.AuthorizerConfig{Table: p.table, Clock: p.clock, Log: p.log,
		Counts: &p.metrics.PolicyAnswers, Agent: policyAgent{p}})
	return useNow(p.authorizer.Prepare(authz.PolicyOf(p.initial)))
}

// policyAgent implements authz.Agent.
type policyAgent struct{ p *proxyProcess }

func (a policyAgent) Labels(connector string) (map[string]string, bool) {
	return a.p.hub.Labels(connector)
}
func (a policyAgent) OfferedGrants() []api.GrantNeed { return a.p.fleet.OfferedGrants() }

func (a policyAgent) Cut(ctx context.Context, c *session.Connection, why error) {
	a.p.terminator.Cut(ctx, c, why)
}

// SetDeadline leaves an end by a revocation to package kill, which must prove it.
func (a policyAgent) SetDeadline(c *session.Connection, end session.ConnectionEnd) {
	if end.Why != nil && session.ReasonOf(end.Why) == session.ReasonGrantRevoked {
		a.p.orders.CutRevoked(c, end.Why)
		return
	}
	a.p.terminator.SetDeadline(c, end)
}

func (a policyAgent) RequestRefused(r *authz.OpenRequest, s session.Session, decision string, why error) {
	if session.ReasonOf(why) == session.ReasonGrantRevoked {
		a.p.orders.RequestRevoked(r, &s)
	}
	a.p.audit.RequestRefused(proxy.Refused{Service: r.Service, Source: r.Source, Session: &s,
		Reason: session.ReasonOf(why), Err: why, Decision: decision}, r.Method, r.Path)
}

func (a policyAgent) RequestGranted(r *authz.OpenRequest, s session.Session, grants []string) {
	a.p.audit.RequestGranted(&s, r.Service, r.Source, r.Method, r.Path, grants)
}

// AccountHint is proxy.Agent.AccountHint.
func (p proxyAgent) AccountHint(s session.Session, service, account string, source netip.AddrPort) string {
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

// explainAgent implements explain.Agent.
type explainAgent struct{ p *proxyProcess }

func (a explainAgent) Services() []api.ServiceInfo     { return a.p.fleet.Services() }
func (a explainAgent) HasOffer(id roster.ID) bool      { return a.p.fleet.Get().HasOffer(id) }
func (a explainAgent) Admit(service string) error      { return a.p.cluster.Admit(service) }
func (a explainAgent) ConnectorReady(name string) bool { return a.p.hub.Ready(name) }
func (a explainAgent) Near(name string) []string       { return a.p.orders.Near(name) }

func (explainAgent) WayAround(ctx context.Context, s *config.Service) api.WayAround {
	if s.Connectors != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: the upstream is behind a connector"}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second) // for the host name
	defer cancel()
	server, err := direct.FindServer(ctx, s.Upstream, uint32(os.Geteuid()))
	if err != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: " + err.Error()}
	}

	if outside := server.Outside(); len(outside) > 0 {
		return api.WayAround{State: api.AroundOutside, Text: "the upstream listens on " + listing.FirstFew(outside, ", ") +
			", so other hosts can reach it unless a firewall blocks them"}
	}
	return api.WayAround{State: api.AroundLoopback,
		Text: "the upstream only listens on loopback, where the host's own users can reach it unless a firewall blocks them"}
}

// applicationName returns the name that the catalog has for a web application, and "" for other services.
func applicationName(r *settings.Proxy, service string) string {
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
	config *settings.Live
}

// Authorize implements proxy.Policy.
func (p rememberingPolicy) Authorize(s session.Session, service string, source netip.AddrPort) (string, error) {
	decision, err := p.Authorizer.Authorize(s, service, source)
	name := applicationName(p.config.Load(), service)
	if err == nil && name != "" && !slices.Contains(s.Applications, name) {
		p.table.NoteApplication(s.ID, name)
	}
	return decision, err
}

func (p *proxyProcess) proxyPolicy() rememberingPolicy {
	return rememberingPolicy{p.authorizer, p.table, p.config}
}
