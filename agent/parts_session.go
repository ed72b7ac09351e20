// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"

	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
)

// eventsKept is how many past events a new follower of "curfew events" gets.
const eventsKept = 4096

// adminReserve is the room in the table beyond sessions.max, for administrators.
const adminReserve = 1000

// openSessions makes the session table, fills it from the store, and makes the part that ends connections.
func (p *proxyProcess) openSessions() error {
	bootID, err := hostclock.BootID()
	if err != nil {
		return err
	}
	p.events = control.NewEvents(eventsKept)
	p.metrics = metrics.New(p.version, metrics.Sources{Sessions: func() int { return p.table.Count() },
		Gate: p.gateCounters, Enforcer: p.enforcerCounters, Unrevocable: p.revalidation.unrevocable,
		Connectors: p.countConnectors, AwayConnectors: p.awayConnectors, Statements: p.countStatements,
		Drill: p.lastDrill, State: func() (bool, map[string]uint64) { return p.health.State() }})
	if err := p.setUpAudit(); err != nil {
		return err
	}
	file := store.Config{Dir: p.initial.State, BootID: bootID, Clock: p.clock, OnError: p.audit.StoreFailed,
		Mark: p.mark, TransientMark: isMountPoint(p.initial.State)}
	if p.old != nil {
		p.store = store.Unopened(file)
	} else if p.store, err = store.Open(file); err != nil {
		return err
	}
	if p.alarm, err = hostclock.NewAlarm(); err != nil {
		return err
	}
	c := session.TableConfig{
		Clock: p.clock, Alarm: p.alarm, Store: p.store, Cutoffs: p.store,
		MaxSessions: p.initial.Sessions.Max + adminReserve, MaxConns: p.initial.Sessions.Connections,
		OnEnd: p.sessionEnded, OnSupersede: p.sessionTakenOver,
		OnSeries:   func() func() { return p.terminator.BeginSeries() },
		OnMove:     func(id session.ID, number uint64) { p.terminator.Moved(id, number) },
		OnSuspend:  func(s session.Suspension) { p.terminator.Suspend(s) },
		OnIdentity: func(s session.Session) { p.authorizer.ReviewSoon(s.ID) },
		OnGrant:    p.reviewGrants,
		EmailTrust: func(issuer string) (vouched, doubted bool) { return p.config.Load().emailTrust(issuer) },
		OnAliases:  func(id session.ID, number uint64) { p.terminator.Relabel(id, number) },
	}
	var timebase *replication.Timebase
	if p.initial.Cluster.Enabled() {
		timebase = cluster.NewTimebase(p.certs.node.ID(), bootID, p.clock)
		c.Timebase = timebase
		c.OnChange = func(r session.Record) { p.cluster.Changed(r) }
		c.OnValidate = func(r session.Record) { p.cluster.Validated(r) }
	}
	if p.table, err = session.NewTable(c); err != nil {
		return err
	}
	p.pauses = p.newPauseWatcher(timebase, bootID)
	p.participant = p.newParticipant(c.Timebase)
	hasRunBefore := p.old != nil || configaudit.Exists(p.initial.State)
	history := readServiceHistory(p.initial.State, hasRunBefore, p.clock.Wall())
	p.fleet = newFleet(p.environment, &p.certs, &p.draining, history)
	p.fleet.grantsOf = p.table.GrantsOf
	if timebase != nil {
		cc := p.clusterConfig(timebase)
		cc.Offer, cc.OffersChanged = p.fleet.encodeOffer, p.fleet.changed
		cc.SignConnector = func(request []byte) ([]byte, error) { return p.hub.Sign(request) }
		cc.IsConnector = p.isConnector
		cc.TakesConnectors = func() bool { return len(p.fleet.Get().Hubs()) > 0 }
		cc.Revoked = func() { p.hub.ApplyRemovals() }
		p.cluster = cluster.New(cc)
		p.fleet.node = p.cluster
		p.fanout = p.cluster.ByID().Fanout
	} else {
		p.fanout = fanout.Alone(roster.ID(p.certs.node.ID()), p.initial.Name)
	}
	p.tunnelEnds.AnswerMembers(p.fanout)
	p.notices.AnswerMembers(p.fanout)
	p.hub = p.newHub()
	p.setUpSearch()
	p.logins = p.newLoginTracker()
	p.setUpTerminator()
	p.setUpOrders()
	if p.old != nil {
		return p.old.CopyTable(p.adopt)
	}
	return p.restoreSessions()
}

// sessionEnded is session.TableConfig.OnEnd. The connections come first.
func (p *proxyProcess) sessionEnded(e session.Ending) {
	p.terminator.End(e)
	p.logins.Wake()
	if e.OneOfMany {
		memory.Burst()
	}
	p.cluster.Ended(e)
	p.tokens.RevokeSession(e.Session.ID)
}

// sessionTakenOver is session.TableConfig.OnSupersede. Policy is asked again, because the user may be in other groups now.
func (p *proxyProcess) sessionTakenOver(o session.Takeover) {
	p.terminator.TakenOver(o)
	p.logins.Wake()
	p.log.Info("session replaced by another", "session", o.Old.ID, "by", o.New.ID, "connections", len(o.Conns))
	if len(o.Conns) > 0 {
		p.authorizer.ReviewSoon(o.New.ID)
	}
}

func (p *proxyProcess) restoreSessions() error {
	cutoffs, err := p.store.LoadCutoffs()
	if err != nil {
		return err
	}
	cutoffs, err = p.dropDoubtfulGrants(cutoffs)
	if err != nil {
		return err
	}
	for _, c := range cutoffs {
		p.table.RestoreCutoff(c)
	}
	sessions, err := p.store.Load()
	if err != nil {
		return err
	}
	sessions = p.dropPassedOver(sessions)
	for _, s := range p.recall(sessions) {
		if err := p.table.Restore(s); err != nil {
			return fmt.Errorf("restore sessions: %w", err)
		}
	}
	p.log.Info("sessions restored", "live", p.table.Count(), "all", len(sessions))
	return nil
}

// recall returns the stored sessions that belong in the table, and overwrites its argument.
//
// Sessions from before this node had a cluster get this boot as their origin. That must be on the disk before other
// nodes learn it. Otherwise the next boot would name itself, and the contradiction would end those sessions.
func (p *proxyProcess) recall(stored []session.Session) []session.Session {
	kept := stored[:0]
	var changed []session.Session
	for _, s := range stored {
		if p.certs.isOfLostCluster(&s) {
			p.store.DeleteSoon(s.ID)
			continue
		}

		origin := s.Origin
		if p.cluster != nil {
			p.cluster.Recall(&s)
		}
		if s.Origin != origin {
			changed = append(changed, s)
		}
		kept = append(kept, s)
	}

	if len(changed) == 0 {
		return kept
	}
	if err := p.store.Save(changed...); err != nil {
		p.log.Warn("sessions from before the cluster are not stored yet", "error", err)
		for _, s := range changed {
			p.store.SaveSoon(s)
		}
	}
	return kept
}
