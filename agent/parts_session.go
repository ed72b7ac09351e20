// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
)

// adminReserve is the room in the table beyond sessions.max, for administrators.
const adminReserve = 1000

// openTable opens the session file, and makes an empty table.
func (p *proxyProcess) openTable() (err error) {
	file := store.Config{Dir: p.initial.State, BootID: p.bootID, Clock: p.clock, OnError: p.audit.StoreFailed,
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
		EmailTrust: func(issuer string) (vouched, doubted bool) { return emailTrust(p.config.Load(), issuer) },
	}
	if p.initial.Cluster.Enabled() {
		p.timebase = cluster.NewTimebase(p.certs.Node.ID(), p.bootID, p.clock)
		c.Timebase = p.timebase
	}
	p.table, err = session.NewTable(c)
	p.audit.Sessions = p.table
	return err
}

// sessionObserver implements session.Observer.
type sessionObserver struct{ p *proxyProcess }

func (o sessionObserver) BeginSeries() (done func())         { return o.p.terminator.BeginSeries() }
func (o sessionObserver) Moved(id session.ID, number uint64) { o.p.terminator.Moved(id, number) }
func (o sessionObserver) Suspended(s session.Suspension)     { o.p.terminator.Suspend(s) }
func (o sessionObserver) AliasesChanged(id session.ID, number uint64) {
	o.p.terminator.Relabel(id, number)
}
func (o sessionObserver) IdentityChanged(s session.Session) { o.p.authorizer.ReviewSoon(s.ID) }

func (o sessionObserver) GrantsChanged(holder session.Identity) {
	o.p.authorizer.ReviewGrants(context.Background(), holder)
}

// Ended ends the connections first.
func (o sessionObserver) Ended(e session.Ending) {
	p := o.p
	p.terminator.End(e)
	p.logins.Wake()
	if e.OneOfMany {
		memory.Burst()
	}
	p.cluster.Ended(e)
	p.tokens.RevokeSession(e.Session.ID)
}

// TakenOver asks policy again, because the user may be in other groups now.
func (o sessionObserver) TakenOver(t session.Takeover) {
	p := o.p
	p.terminator.TakenOver(t)
	p.logins.Wake()
	p.log.Info("session replaced by another", "session", t.Old.ID, "by", t.New.ID, "connections", len(t.Conns))
	if len(t.Conns) > 0 {
		p.authorizer.ReviewSoon(t.New.ID)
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
		if p.certs.IsOfLostCluster(&s) {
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
