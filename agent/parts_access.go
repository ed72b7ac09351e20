// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"crypto"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/tunnelends"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// access implements identity.Access.
type access struct {
	*proxyProcess
	lost *tunnelends.Cutter
}

func (p access) SignSSH(ctx context.Context, s session.Session, key crypto.PublicKey, service, account string,
	source netip.AddrPort) (api.SSHCertificate, error) {
	return p.sshAccounts.Sign(ctx, s, key, service, account, source)
}

func (p access) TunnelEnd(ctx context.Context, user session.Identity, r api.TunnelEndRequest) *api.Error {
	return p.tunnelEnds.Explain(ctx, p.fanout, user, r)
}

func (p access) EndLostTunnels(ctx context.Context, s session.Session, lost api.LostTunnels) error {
	return p.lost.Report(ctx, s, lost)
}

func (p access) Ends(s session.Session, source netip.Addr, service string, limit time.Time) (
	_ []api.AccessEnd, allowed bool) {
	return p.fleet.Get().Ends(catalog.EndsQuery{Session: s, Source: source, Service: service,
		Grants: p.table.GrantsOf(&s.Identity),
		Now:    p.clock.Wall(), Limit: limit, Engine: p.authorizer.EngineEnd, InUse: p.authorizer.SSHLedger().InUse})
}

func (p access) Notice(s session.Session, service string) *api.Notice {
	grants := slices.DeleteFunc(p.table.GrantsOf(&s.Identity), func(g session.TimedGrant) bool {
		readers, _, _ := p.fleet.ReadersOf(g.Name)
		return !slices.Contains(readers, service)
	})
	return p.notices.Latest(s.ID, service, grants, p.clock.Wall())
}

// UsesDashboard gives the link to givers and takers of grants, but no other right of an administrator.
func (p access) UsesDashboard(s session.Session, source netip.AddrPort) bool {
	give, take := p.authorizer.GrantRights(s, source)
	return len(give)+len(take) > 0 || p.authorizer.IsAdmin(s, source)
}

// KeepActive keeps no state: a request is activity like any other. So nothing is
// left when a client vanishes, and nothing needs to move to another node or process.
func (p access) KeepActive(s session.Session, req api.KeepActiveRequest,
	source netip.AddrPort) (api.KeptActive, error) {
	service, name, err := p.serviceInUse(s, req.Service, source)
	if err != nil {
		return api.KeptActive{}, err
	}
	if err := p.checkKeepActive(&s, service); err != nil {
		p.audit.KeepActiveRefused(&s, name, source, err)
		return api.KeptActive{}, err
	}

	p.table.Touch(s.ID, p.clock.Boot())
	p.audit.KeptActive(&s, name, source, req.Program)

	return api.KeptActive{
		IdleTimeout:        api.Seconds(s.IdleTimeout),
		ServiceIdleTimeout: api.Seconds(service.IdleTimeout),
	}, nil
}

// NoteInput does not ask for idle_counts, because a tunnel stays watched after a reload.
// Nor does it ask for such a tunnel: behind a balancer, that can be at another node.
func (p access) NoteInput(s session.Session, report api.InputReport, source netip.AddrPort) error {
	service, name, err := p.serviceInUse(s, report.Service, source)
	if err != nil {
		return err
	}

	if !service.IgnoreActivity {
		p.table.NoteInput(s.ID, name, p.clock.Boot().Add(-report.Age.Duration()))
	}
	return nil
}

// serviceInUse returns a service with its full name, if the session may have open connections to it at this node.
func (p access) serviceInUse(s session.Session, asked string,
	source netip.AddrPort) (*config.Service, string, error) {
	service, name := p.config.Load().FindService(asked)
	if service == nil || p.authorizer.CheckOpen(s, name, source) != nil {
		return nil, "", &api.Error{Code: api.CodeForbidden,
			Message: fmt.Sprintf("this node has no service named %.128q that you have access to", asked),
			Hint:    "list your services with: curfew status"}
	}
	if err := p.cluster.Admit(name); err != nil {
		return nil, "", &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
	}
	return service, name, nil
}

// checkKeepActive returns an error if the operator forbids it: at this node, or at the node whose idle timeout the
// session has.
func (p access) checkKeepActive(s *session.Session, service *config.Service) error {
	var message string
	switch {
	case p.config.Load().Sessions.ForbidKeepActive, p.fleet.Get().ForbidsKeepActive(s.Origin.Node):
		message = "your administrator disabled --keep-active (sessions.forbid_keep_active)"
	case service.IgnoreActivity:
		message = "your administrator doesn't allow activity on " + service.Name +
			" to keep a session active (ignore_activity)"
	default:
		return nil
	}
	return &api.Error{Code: api.CodeForbidden, Message: message,
		Hint: "run the command without --keep-active, or ask your administrator"}
}

func (p access) RecordRefusal(s session.Session, requested string, source netip.AddrPort, why error) {
	check := identity.RefusalCheck{Services: p.fleet.Get().Services(), Catalog: p.fleet.CatalogFor(s, source).Services}
	check.OwnRules = func(requested string) error {
		service, name := p.config.Load().FindService(requested)
		if service == nil {
			return nil
		}
		return p.authorizer.CheckRules(s, name, source)
	}

	name, why := check.Confirm(requested, why)
	if why != nil {
		p.audit.Refused(proxy.Refused{Service: name, Source: source, Session: &s, Reason: session.ReasonOf(why), Err: why})
	}
}
