// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// This file describes a connection for Config.Statements, and finds its statements again from that description.

// target is statements.Entry.Target. Later releases read it.
type target struct {
	wire.Backend
	Upstream string         `json:"upstream"` // as it was configured
	Peer     netip.AddrPort `json:"peer"`
	// Route leads through the same connector. At a stand-in, the same address can be another server.
	Route *ConnectorRoute `json:"route,omitzero"`
	// For the PROXY header.
	Source      netip.AddrPort `json:"source,omitzero"`
	Destination netip.AddrPort `json:"destination,omitzero"`
	// Closed says that the upstream has closed the connection by itself.
	Closed bool `json:"closed,omitzero"`
}

type stopFunc func(context.Context, wire.Server, wire.Backend) (cancelled int, err error)

// entry describes the statements of c. The backend is nil if the payload cannot be read. Closed is as in target.
func (c *conn) entry(b *wire.Backend, closed bool) statements.Entry {
	e := statements.EntryOf(c.record)
	e.Owner.Identity = session.Identity{Issuer: c.owner.issuer, Subject: c.owner.subject}
	if b == nil {
		return e
	}

	if !b.Pooled {
		e.ServerID = uint64(b.ID)
	}
	t := target{Backend: *b, Upstream: c.service.Upstream.Address, Peer: c.server, Route: c.route, Closed: closed}
	if c.service.Upstream.ProxyProtocol {
		t.Source = c.source
		t.Destination = c.destination()
	}
	e.Target, _ = json.Marshal(t) // none of its types can fail
	return e
}

// StopStatement is statements.Config.Stop.
func (p *Proxy) StopStatement(ctx context.Context, e statements.Entry) (cancelled int, err error) {
	var t target
	if err := json.Unmarshal(e.Target, &t); err != nil {
		return 0, err
	}
	t.Until = e.Since

	routes := p.routes.Load()
	s := routes.services[e.Service]
	refusedWith, _ := p.refused.Load(accountOf{e.Service, e.Account})
	switch {
	case s == nil, s.protocol.stop == nil, !s.Upstream.is(t.Upstream),
		(s.connector == "") != (t.Route == nil):
		return 0, fmt.Errorf("%w: the service no longer points to %s", statements.ErrNotTried, t.Upstream)
	case t.Route != nil && p.cfg.Connectors.Away(s.connector, *t.Route): // a dial would hold up other cancels
		return 0, fmt.Errorf("%w: connector %s is unreachable", statements.ErrNotTried, s.connector)
	case refusedWith == routes:
		return 0, fmt.Errorf("%w: the password was rejected, and won't be tried again until you run curfew reload",
			statements.ErrNotTried)
	}

	c := &conn{proxy: p, id: e.Connection, service: s, account: e.Account, owner: ownerOf(&e.Owner),
		server: t.Peer, route: t.Route, source: t.Source, local: t.Destination}
	stop := func(ctx context.Context, at wire.Server) (int, error) { return s.protocol.stop(c)(ctx, at, t.Backend) }
	upstream := formerUpstream{conn: c, sessionOver: e.Owner.Ended != nil, key: e.Key, running: e.Count}

	select {
	case s.retries <- struct{}{}:
		defer func() { <-s.retries }()
	case <-time.After(c.cancelTimeout()):
		return 0, errOtherCancels
	case <-ctx.Done():
		return 0, errOtherCancels
	}
	cancelled, err = c.runCancel(ctx, stop, upstream)
	return cancelled, orNotVisible(err, t.Closed)
}

// orNotVisible returns the outcome for the error of a cancel. Closed is as in target.
func orNotVisible(err error, closed bool) error {
	if closed && errors.Is(err, wire.ErrNoLogin) {
		return statements.ErrNotVisible
	}
	return err
}

// accountOf is a key of Proxy.refused.
type accountOf struct{ service, account string }

// noteRefusal keeps further attempts from locking an account, until the passwords are read again.
func (c *conn) noteRefusal(with *routes, result error) {
	if errors.Is(result, wire.ErrPassword) {
		c.proxy.refused.Store(accountOf{c.service.Name, c.account}, with)
	}
}

// formerUpstream implements wire.Server for a connection that has gone.
type formerUpstream struct {
	conn        *conn
	sessionOver bool
	key         string // in Config.Statements
	running     int    // statements; 0 in a trial
}

func (u formerUpstream) NoteKill() {
	if u.running > 0 {
		u.conn.proxy.cfg.Statements.NoteKill(u.key, u.running)
	}
}

func (u formerUpstream) Dial(ctx context.Context) (wire.Conn, error) {
	return u.conn.dialSameServer(ctx)
}

func (u formerUpstream) TLS() wire.TLSPolicy { return u.conn.service.tlsForCancels() }

func (u formerUpstream) Account(ctx context.Context) (*wire.Account, error) {
	if !slices.Contains(u.conn.service.accountNames, u.conn.account) {
		return nil, fmt.Errorf("the service no longer has the %s account", u.conn.account)
	}
	return u.conn.proxy.credentials(ctx, u.conn.service, u.conn.account, nil)
}

func (u formerUpstream) Canceller(ctx context.Context) (*wire.Account, error) {
	s := u.conn.service
	if !slices.ContainsFunc(s.Accounts, Account.usesCertificate) {
		return nil, nil
	}

	certificate, err := u.conn.proxy.cfg.Signer.Certificate(ctx, s.Name, session.CancelUser, nil)
	if err != nil {
		return nil, err
	}
	return &wire.Account{Name: session.CancelUser, Certificate: certificate}, nil
}

func (u formerUpstream) CancelAs(context.Context) (*wire.Account, error) {
	if u.conn.service.CancelUser == "" {
		return nil, nil
	}

	user, password := u.conn.service.killAccount()
	if password == "" {
		return nil, errors.New("cancel_as is disabled because its password_file can't be used: see curfew status")
	}
	return &wire.Account{Name: user, Password: password, AllowsMD5: true}, nil
}

// killAccount returns the account of the last reload, because a connection can be older than the password.
func (s *service) killAccount() (user, password string) {
	for _, now := range s.routes.Load().accounts {
		if now.isFor(s, now.Service) {
			return now.User, now.Password
		}
	}
	return s.CancelUser, s.CancelPassword
}

func (u formerUpstream) SessionOver() bool       { return u.sessionOver }
func (formerUpstream) AwaitTurn(context.Context) {}
func (formerUpstream) NoteSending()              {}
func (formerUpstream) PassTurn()                 {}
func (formerUpstream) Ended(time.Duration) bool  { return false }
func (formerUpstream) Unsent() bool              { return false }
func (formerUpstream) SpokeLast() bool           { return false }
func (formerUpstream) CloseWrite()               {}
func (formerUpstream) Disconnect()               {}
