// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/access/grants"
	"github.com/curfew-proxy/curfew/agent/internal/members/catalog"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
)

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
