// SPDX-License-Identifier: Apache-2.0

// Package sshcerts determines which accounts a user holds SSH certificates for. A certificate works through every
// replica of its service and outlives the process that issued it, so replicas share their records and an upgrade hands
// them over. If some records may be missing, a new connection counts as using all of its session's accounts.
//
// The package doesn't sign anything or close connections. Package authz stores the records and applies policy to them.
package sshcerts

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/sshledger"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// askToSwap gives a replica the valid certificates of a holder, and gets those that it knows. A login waits for that.
var askToSwap = fanout.Question[records, records]{Topic: "ssh-certificates", Timeout: time.Second}

type records = sshledger.Records

// Config is what an Exchange needs.
type Config struct {
	Ledger sshledger.Ledger
	Clock  session.Clock
	Fanout *fanout.Fanout
	// Replicas returns the other members that serve a service of this node.
	Replicas func(service string) []roster.ID
	// HadSessions says that an earlier process of this node may have issued certificates.
	HadSessions bool
}

// Exchange keeps the ledgers of replicas alike. It is safe for concurrent use.
type Exchange struct {
	cfg          Config
	completeFrom atomic.Int64 // the session.Instant at which the unknown certificates of this node have expired

	mu      sync.Mutex
	pending map[loginKey]pendingLogin
}

// New returns an Exchange that answers the other members.
func New(c Config) *Exchange {
	e := &Exchange{cfg: c, pending: map[loginKey]pendingLogin{}}
	if c.HadSessions {
		e.Resume(State{})
	}

	askToSwap.Handle(c.Fanout, func(_ context.Context, _ roster.ID, theirs records) (records, error) {
		ours := e.valid(theirs.Holder)
		c.Ledger.Learn(theirs)
		return ours, nil
	})
	return e
}

func (e *Exchange) valid(h sshledger.Holder) records {
	complete := e.cfg.Clock.Boot() >= session.Instant(e.completeFrom.Load())
	r := e.cfg.Ledger.Valid(h)
	r.Complete = complete
	return r
}

// Issue is Ledger.Issue, and tells the replicas: the user's open connections there can use the certificate, too.
func (e *Exchange) Issue(s session.Session, service, account string, source netip.AddrPort) ([]string, error) {
	accounts, err := e.cfg.Ledger.Issue(s, service, account, source)
	if err == nil {
		e.Swap(s, service)
	}
	return accounts, err
}

// Swap shares a person's valid certificates with the replicas. It reports whether the ledger now has all of them.
func (e *Exchange) Swap(s session.Session, service string) (complete bool) {
	return e.swap(context.Background(), holderOf(s, service))
}

func holderOf(s session.Session, service string) sshledger.Holder {
	return sshledger.Holder{Issuer: s.Identity.Issuer, Subject: s.Identity.Subject, Service: service}
}

func (e *Exchange) swap(ctx context.Context, h sshledger.Holder) (complete bool) {
	ours := e.valid(h)
	complete = ours.Complete

	ids := e.cfg.Replicas(h.Service)
	replicas := e.cfg.Fanout.Members.Select(func(m roster.Member) bool { return slices.Contains(ids, m.ID) })
	for reply := range askToSwap.Ask(ctx, e.cfg.Fanout, replicas, ours) {
		if reply.Stopped() && e.cfg.Clock.Wall().Sub(reply.Since) > sshledger.Life {
			continue
		}
		if reply.Err == nil {
			e.cfg.Ledger.Learn(reply.Answer)
		}
		complete = complete && reply.Err == nil && reply.Answer.Complete
	}
	return complete
}

// State is what an upgrade hands over.
type State struct {
	Records      []sshledger.Records
	CompleteFrom session.Instant
}

// State returns the value for Resume. Call it when this process issues no more certificates.
func (e *Exchange) State() State {
	return State{Records: e.cfg.Ledger.All(), CompleteFrom: session.Instant(max(e.completeFrom.Load(), 1))}
}

// Resume takes over the records of the process before this one.
func (e *Exchange) Resume(s State) {
	for _, r := range s.Records {
		e.cfg.Ledger.Restore(r)
	}

	if s.CompleteFrom == 0 {
		s.CompleteFrom = e.cfg.Clock.Boot().Add(sshledger.Life)
	}
	e.completeFrom.Store(int64(s.CompleteFrom))
}
