// SPDX-License-Identifier: Apache-2.0

package sshcerts

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/accounts/sshledger"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// A client can open a tunnel here, and only then get a certificate at a replica that has been cut off meanwhile. So this
// node asks again for as long as sshd waits for the login. Without an answer, the tunnel counts as using all accounts.
const (
	loginGraceTime = 2 * time.Minute // the default of sshd
	recheckEvery   = 20 * time.Second
	rechecksAtOnce = 64
)

type loginKey struct {
	client  session.Key
	service string
}

// pendingLogin is the newest connection of a session to a service, while that may still choose its certificate.
type pendingLogin struct {
	possible records // a certificate for each account that the session has
	until    session.Instant
}

// Narrow is Ledger.Certified for a new connection, after a complete Swap.
func (e *Exchange) Narrow(s session.Session, service string, from netip.AddrPort, all []session.Grant) []session.Grant {
	login := pendingLogin{until: e.cfg.Clock.Boot().Add(loginGraceTime)}
	login.possible.Holder = holderOf(s, service)
	for _, g := range all { // they have no time left, so they count only for connections that are open
		certificate := sshledger.Certificate{Account: g.Account, Key: s.Key, Source: from}
		login.possible.Certificates = append(login.possible.Certificates, certificate)
	}

	e.mu.Lock()
	e.pending[loginKey{s.Key, service}] = login
	e.mu.Unlock()

	return e.cfg.Ledger.Certified(s, service, from, all)
}

// Run asks the replicas again about new connections, until ctx is done.
func (e *Exchange) Run(ctx context.Context) error {
	for wait.For(ctx, recheckEvery) {
		e.recheck(ctx)
	}
	return nil
}

func (e *Exchange) recheck(ctx context.Context) {
	now := e.cfg.Clock.Boot()
	e.mu.Lock()
	due := maps.Clone(e.pending)
	maps.DeleteFunc(e.pending, func(_ loginKey, login pendingLogin) bool { return login.until <= now })
	e.mu.Unlock()

	var asking errgroup.Group
	asking.SetLimit(rechecksAtOnce)
	for _, login := range due {
		asking.Go(func() error {
			if !e.swap(ctx, login.possible.Holder) && ctx.Err() == nil {
				e.cfg.Ledger.Learn(login.possible)
			}
			return nil
		})
	}
	_ = asking.Wait() // none fails
}
