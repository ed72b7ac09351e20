// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/search"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// setUpAudit makes the parts of the proxy process that record what happens.
func (p *proxyProcess) setUpAudit() (err error) {
	receivers := p.initial.auditReceivers(p.log)
	if p.old != nil {
		receivers.Trail = "" // only to check them: the old process still has their positions in the trail
	}
	if p.forward, err = forward.New(receivers); err != nil {
		return err
	}
	p.audit = audit.New(audit.Config{Node: p.initial.Name, Trail: p.trail, Log: p.log,
		Metrics: p.metrics, Publish: p.events.Publish, UserOf: p.userOf, UserNamed: p.userNamed, HasRoom: p.trail.HasRoom,
		Used:    func(user *session.Identity, service string) { p.orders.NoteUse(user, service) },
		Resolve: func(who session.Match) (_, _ []session.Identity) { return p.table.Resolve(who) }})
	p.trail.AtEnd(p.audit.Flush)
	p.trail.AfterEnd(func() {
		// A privileged process that is dying can still accept records, because its sockets close one after the other.
		if !errors.Is(context.Cause(p.tasks.ctx), enforcer.ErrEnforcerGone) {
			p.audit.Stopped()
		}
	})
	p.trail.ShareOut(p.initial.Audit.Dir, func() (time.Duration, int64) {
		c := p.config.Load().Audit
		return c.Keep, int64(c.MaxSize) << 20
	})

	if p.old == nil && p.trailMark().IsAhead() {
		const what = "the audit trail is from a backup, or was removed: its later records are missing"
		p.log.Warn(what, "dir", p.initial.Audit.Dir, "hint", "see docs/guides/backup.md")
		p.audit.ConfigurationChanged(api.Caller{Name: session.ByRestore}, what)
	}
	return nil
}

// prepareReceivers applies the tokens and authorities of the audit log's receivers. Their addresses need an upgrade.
func (p *proxyProcess) prepareReceivers(c *runtimeConfig) (use func(), err error) {
	return p.forward.Prepare(c.auditReceivers(p.log))
}

func (p *proxyProcess) trailMark() trail.Mark {
	return trail.Mark{Path: filepath.Join(p.initial.State, "audit.mark"), Dir: p.initial.Audit.Dir}
}

// userOf returns the user of a session that has ended a moment ago.
func (p *sessionParts) userOf(id session.ID) session.Identity {
	s, _ := p.table.ByID(id) // the error says that it has ended
	return s.Identity
}

// userNamed returns the user whom a name means, if that is one user.
func (p *sessionParts) userNamed(name string) (user session.Identity) {
	if people, _ := p.table.Resolve(session.Match{Name: name}); len(people) == 1 {
		user = people[0]
	}
	return user
}

func (p *proxyProcess) setUpSearch() {
	view := &control.TableView{Table: p.table, Clock: p.clock}
	p.auditSearch = search.New(search.Config{Fanout: p.fanout, Dir: p.initial.Audit.Dir, Pending: p.audit.Pending,
		HasUnrecordedGap: p.trail.HasUnrecordedGap, Resolve: p.table.Resolve,
		Connections: view.Connections, Services: func() []api.ServiceInfo { return p.fleet.Get().Services() }})
}

// offerSearch lets operators search the trails.
func (p *proxyProcess) offerSearch(c *control.Config) {
	c.Audit = p.auditSearch.Newest
	c.Search = p.auditSearch
}

// recordRefusal is identity.Config.ServiceRefused.
func (p *proxyProcess) recordRefusal(s session.Session, requested string, source netip.AddrPort, why error) {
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

// recordRefusedRequest is authz.AuthorizerConfig.RequestRefused.
func (p *proxyProcess) recordRefusedRequest(r *authz.OpenRequest, s session.Session, decision string, why error) {
	if session.ReasonOf(why) == session.ReasonGrantRevoked {
		p.orders.RequestRevoked(r, &s)
	}
	p.audit.RequestRefused(proxy.Refused{Service: r.Service, Source: r.Source, Session: &s,
		Reason: session.ReasonOf(why), Err: why, Decision: decision}, r.Method, r.Path)
}
