// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

const withGrant = `"prod" in grants`

// grant is what the model knows of one.
type grant struct {
	id             string
	until, revoked moment
}

// withGrantSteps mixes further steps into a list.
func withGrantSteps(seed uint64, steps []step) (mixed []step) {
	r := rand.New(rand.NewPCG(seed, 1))
	for _, s := range steps {
		mixed = append(mixed, s)
		s.service = granted
		for _, s.action = range [8][]action{{give, connect}, {give, connect, revoke}, {revoke, connect}}[r.IntN(8)] {
			s.host = r.IntN(hosts)
			mixed = append(mixed, s)
		}
	}
	return mixed
}

// endByGrants returns the end of the last grant. A host in trouble may miss a revocation, but keeps the time.
func (m *model) endByGrants(c *connection) moment {
	end := c.opened
	for _, g := range c.user.grants {
		revoked := g.revoked
		revoked.last = later(revoked.last, m.lastReturn)
		if m.inTrouble(c.host) && revoked.last.After(m.trouble.since.first) {
			revoked.last = never
		}
		end = end.notBefore(g.until.or("", revoked))
	}
	return end
}

func (e *episode) give(s step) bool {
	u := e.users[s.user]
	if !e.surelyLive(u) || e.trouble != nil || len(u.grants) == 20 || !harness.TestsThisTree() { // earlier releases have no grants
		return false
	}

	length := s.amount * e.unit
	g := &grant{revoked: at(never)}
	g.until = e.change(e.slack, func() { g.id = e.site.give(u.name, s.host, length) }).add(length)
	e.tell("%s gets %s for %s at host %d", u.name, g.id, length, s.host)
	u.grants = append(u.grants, g)
	return true
}

func (e *episode) revoke(s step) bool {
	u := e.users[s.user]
	if u == nil || e.inTrouble(s.host) {
		return false
	}

	for _, g := range slices.Backward(u.grants) {
		if g.revoked.first == never && time.Until(g.until.first) > e.slack {
			e.tell("%s is revoked at host %d", g.id, s.host)
			g.revoked = e.change(e.slack, func() { e.site.revoke(g.id, s.host) }).within(e.slack)
			return true
		}
	}
	return false
}

func (s *simulation) give(user string, host int, length time.Duration) string {
	p := s.hosts[host].process
	s.lastID++
	g := session.TimedGrant{ID: fmt.Sprint("grant", s.lastID), Name: "prod", Until: time.Now().Add(length),
		User: session.Identity{Issuer: simulatedIssuer, Subject: user}, Given: session.End{Reason: "granted", At: time.Now()}}

	kit.Must(p.engine.Raise(g.Cutoff(p.table.Origin(), p.host.Boot(), nil)))(s.t)
	return g.ID
}

func (s *simulation) revoke(id string, host int) {
	p := s.hosts[host].process
	for _, g := range p.table.Grants() {
		if g.ID == id {
			end := session.End{Reason: session.ReasonGrantRevoked, At: time.Now()}
			kit.Must(p.engine.Raise(g.Revocation(p.table.Origin(), p.host.Boot(), end)))(s.t)
		}
	}
}

func (s *realSite) give(user string, host int, length time.Duration) string {
	res, err := s.Nodes[host].Control.Grant(s.t.Context(),
		api.GrantRequest{Who: user, Name: "prod", For: api.Seconds(length), Reason: time.Now().String()}) // so it isn't a retry
	kit.Check(s.t, err)
	return res.Grant.ID
}

func (s *realSite) revoke(id string, host int) {
	_, err := s.Nodes[host].Control.Revoke(s.t.Context(), api.RevokeRequest{ID: id, Timeout: api.Seconds(time.Second)})
	kit.Check(s.t, api.ExceptVerdict(err)) // a node may be cut off
}
