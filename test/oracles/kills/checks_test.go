// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// connectionsAtOnce is below an agent's limit for the handshakes of one address.
const connectionsAtOnce = 24

// route is one way in which a login can have access.
type route struct {
	login   *login
	node    *harness.Node
	service string
}

// check holds the agents against the model. After a successful order, access must be over at once.
func (e *episode) check() error {
	if e.spreading {
		if err := eventually(e.checkKnowledge); err != nil {
			return err
		}
		e.awaitCutoffs()
	}
	if err := e.checkOpenConnections(); err != nil {
		return err
	}
	if err := e.checkNewConnections(); err != nil {
		return err
	}
	e.hangUp(func(r route) bool { return !r.allowed() })
	if err := e.checkCopies(); err != nil {
		return err
	}
	return eventually(func() error { return cmp.Or(e.checkKnowledge(), e.checkEndRecords()) })
}

// awaitCutoffs gives an order that means nobody. When all nodes have confirmed it, they have the earlier ones too.
func (e *episode) awaitCutoffs() {
	for _, n := range e.Nodes {
		e.must(eventually(func() error {
			_, err := e.send(n, "POST", "/v1/kill", "application/json", `{"subject": "nobody"}`)
			return err
		}))
	}
	e.lastOrder = time.Now()
}

// checkOpenConnections checks all at the same time, as the next function does: on a long line each takes a while.
func (e *episode) checkOpenConnections() error {
	var checks errgroup.Group
	for r, conn := range e.held {
		checks.Go(func() error { return e.judge(r, "an open connection", probe.Echo(conn)) })
	}
	return checks.Wait()
}

// checkNewConnections keeps one connection for each route.
func (e *episode) checkNewConnections() error {
	routes := e.routesToTry()
	opened := make([]net.Conn, len(routes))

	var checks errgroup.Group
	checks.SetLimit(connectionsAtOnce)
	for i, r := range routes {
		checks.Go(func() (err error) {
			opened[i], err = reach(e.devices[r.login], r.node, r.service)
			return e.judge(r, "a new connection", err)
		})
	}
	err := checks.Wait()

	for i, r := range routes {
		if opened[i] != nil && e.held[r] == nil {
			e.held[r] = opened[i]
		} else if opened[i] != nil {
			opened[i].Close()
		}
	}
	return err
}

// routesToTry has only one node for a login whose state has not changed.
func (e *episode) routesToTry() (routes []route) {
	for _, l := range e.logins {
		for _, n := range e.Nodes {
			for _, service := range []string{"open", "vault", "prod"} {
				r := route{l, n, service}
				if r.allowed() != (e.held[r] != nil) || n == pick(e.Nodes, len(e.played)) {
					routes = append(routes, r)
				}
			}
		}
	}
	return routes
}

func (r route) allowed() bool {
	byService := map[string]bool{"open": true, "vault": r.login.strong, "prod": len(r.login.person.grants) > 0}
	return !r.login.ended && byService[r.service]
}

// judge compares the result of a connection with the model. A connection that hangs is wrong in any case.
func (e *episode) judge(r route, what string, err error) error {
	hangs := probe.StateOf(err) == probe.Hangs
	if (err == nil) == r.allowed() && !hangs {
		return nil
	}
	return fmt.Errorf("%s of %s %v to %s at node %d: must work: %t; error: %v",
		what, r.login.person.subject, r.login.ids, r.service, slices.Index(e.Nodes, r.node), r.allowed(), err)
}

func (e *episode) checkCopies() error {
	n := pick(e.Nodes, len(e.played))
	for _, b := range e.copies {
		_ = b.enter(n, stepUp, nil) // it should lead to the provider
		conn, err := reach(b, n, "vault")
		switch probe.StateOf(err) {
		case probe.Works:
			conn.Close()
			return errors.New("a cookie from before the second factor opens the vault")
		case probe.Hangs:
			return fmt.Errorf("a cookie from before the second factor gets no answer: %w", err)
		}
	}
	e.copies = nil
	return nil
}

func reach(d device, n *harness.Node, service string) (net.Conn, error) {
	conn, err := d.connect(n, service)
	if err != nil {
		return nil, err
	}
	if err := probe.Echo(conn); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (e *episode) hangUp(which func(route) bool) {
	for r, conn := range e.held {
		if which(r) {
			conn.Close()
			delete(e.held, r)
		}
	}
}

// checkKnowledge returns an error until all nodes list the sessions, addresses and locks of the model.
func (e *episode) checkKnowledge() error {
	for i, n := range e.Nodes {
		if err := cmp.Or(e.checkSessions(n), e.checkLocks(n)); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
	}
	return nil
}

func (e *episode) checkSessions(n *harness.Node) error {
	for _, l := range e.logins {
		s, err := n.Control.Session(e.t.Context(), l.id())
		listed := claims{s.Identity.Email, slices.Contains(s.Identity.Groups, e.group)}
		if err != nil || (s.Ended != nil) != l.ended || !l.ended && listed != l.claims {
			return fmt.Errorf("%s has %+v and the end %v (%v); the model has %+v", l.id(), listed, s.Ended, err, *l)
		}
		if !l.ended {
			continue
		}
		if first, _ := e.Nodes[0].Control.Session(e.t.Context(), l.id()); first.Identity.Email != listed.address {
			return fmt.Errorf("the first node has another address for %s", l.id())
		}
	}
	return nil
}

func (e *episode) checkLocks(n *harness.Node) error {
	listed, err := n.Control.Locks(e.t.Context())
	if err != nil {
		return err
	}

	held := map[string]bool{}
	for _, l := range listed {
		held[l.Subject] = true
		for _, u := range l.Users {
			held[u.Subject] = true
		}
	}
	for _, p := range e.people {
		want := slices.ContainsFunc(e.locks, func(l *lock) bool { return slices.Contains(l.people, p) })
		if held[p.subject] != want {
			return fmt.Errorf("a lock holds %s: %t", p.subject, !want)
		}
	}
	return nil
}

func (e *episode) records(action string, since time.Time) []api.AuditRecord {
	found, err := e.Nodes[0].Control.Audit(e.t.Context(),
		api.AuditQuery{Action: action, Since: since, Limit: api.MaxAuditRecords})
	e.must(err)
	// The query has whole seconds.
	return slices.DeleteFunc(found.Records, func(r api.AuditRecord) bool { return r.Time.Before(since) })
}

// checkEndRecords checks that the trail has the end of each session that has ended or was replaced, and of no other.
func (e *episode) checkEndRecords() error {
	var want []string
	for _, l := range e.logins {
		want = append(want, l.ids[:len(l.ids)-1]...)
		if l.ended {
			want = append(want, l.id())
		}
	}
	if len(want) == e.recorded { // a search is slow, and a later one still finds a wrong record
		return nil
	}
	ended := map[session.ID]bool{}
	for _, r := range e.records(api.AuditEnd, e.began) {
		ended[r.Session] = true
	}
	err := sameIDs("the trail", slices.Collect(maps.Keys(ended)), want)
	if err == nil {
		e.recorded = len(want)
	}
	return err
}

func (e *episode) checkKillRecord(since time.Time, want []string) error {
	records := e.records(api.AuditKill, since)
	if len(records) != 1 {
		return fmt.Errorf("the kill has %d records", len(records))
	}
	var ids []session.ID
	for _, s := range records[0].Kill.Sessions {
		ids = append(ids, s.ID)
	}
	return sameIDs("the record of the kill", ids, want)
}

func idsOf(logins []*login) (ids []string) {
	for _, l := range logins {
		ids = append(ids, l.id())
	}
	return ids
}

func sameIDs(where string, listed []session.ID, want []string) error {
	var have []string
	for _, id := range listed {
		have = append(have, id.String())
	}
	slices.Sort(have)
	slices.Sort(want)
	if !slices.Equal(have, want) {
		return fmt.Errorf("%s lists %v, but these have ended: %v", where, have, want)
	}
	return nil
}

// eventually is harness.Eventually, but returns the last error, so that the steps can be shortened.
func eventually(f func() error) error {
	for began := time.Now(); ; time.Sleep(10*time.Millisecond + time.Since(began)/10) {
		if err := f(); err == nil || time.Since(began) > *patience {
			return err
		}
	}
}
