// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

// In an upgrade, the new process takes over the engines' permissions. If an engine then fails to answer, connections
// have the grace time, and still end at the time that it has named.

// EngineEnds returns the ends that an engine has named for a connection, by account. It is for Adopt.
func (a *Authorizer) EngineEnds(c *session.Connection) (ends map[string]time.Time) {
	a.eachPermit(c, func(x *assessment, key permitKey) {
		p := x.watch.permits[key]
		if p == nil || p.until.IsZero() {
			return
		}
		if ends == nil {
			ends = map[string]time.Time{}
		}
		ends[key.account] = p.until.UTC()
	})
	return ends
}

// Adopt takes over the permissions that another process has got for a connection.
func (a *Authorizer) Adopt(c *session.Connection, ends map[string]time.Time) {
	a.eachPermit(c, func(x *assessment, key permitKey) {
		x.record(key, x.session.Identity, opa.Result{Outcome: opa.OutcomeAllowed, Until: ends[key.account]}, afterChange)
	})
}

func (a *Authorizer) eachPermit(c *session.Connection, use func(*assessment, permitKey)) {
	if !a.engines.Load().Has(c.Service) {
		return
	}
	s, _, err := a.Table.Get(c.Session().String())
	if err != nil {
		return
	}

	x := a.assess(subjectOf(&s, c.Service), s.ID)
	defer x.watch.mu.Unlock()
	x.session = s
	for _, key := range permitsOf(x.policy.engines, c) {
		use(x, key)
	}
}

// EngineEnd returns the end that an engine has named for a request, or the zero time. It is for AdoptRequestUntil.
func (r *OpenRequest) EngineEnd() time.Time {
	if p := r.permit.Load(); p != nil {
		return p.until.UTC()
	}
	return time.Time{}
}

// AdoptRequestUntil is AdoptRequest with the permission of the engine.
func (a *Authorizer) AdoptRequestUntil(r *OpenRequest, engineEnd time.Time) {
	s, _ := a.Table.ByKey(r.Key) // without a session, its connection ends
	r.permit.Store(&permit{until: engineEnd, identity: s.Identity})
	a.AdoptRequest(r)
}

// LeaveRequest is FinishRequest for a request that goes on under the next process. Its connection keeps its deadline.
func (a *Authorizer) LeaveRequest(r *OpenRequest) { a.open.remove(r) }
