// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// TryAccount logs in at the server of a database as an account, in the name of a user, and looks for settings there that
// leave a way around the proxy. After an error, remedy says what to change, if the protocol knows. Ctx must have a
// deadline. Try the first account with a certificate before the others: only it ends a pause after a refused authority.
// A remedy without an error is a wire.Advice.
func (p *Proxy) TryAccount(ctx context.Context, service, account string, user *session.Session) (remedy string, err error) {
	s := p.routes.Load().services[service]
	if s == nil || s.protocol.tryAccount == nil {
		return "", fmt.Errorf("%s is not a database", service)
	}
	a, err := p.credentials(ctx, s, account, user)
	if err != nil {
		return "", err
	}
	dial := func() (wire.Conn, error) {
		conn, err := p.dialForTrial(ctx, s)
		if err != nil {
			return nil, err
		}
		return trialConn{conn, func() { stall.Step(ctx) }}, nil
	}
	first := slices.IndexFunc(s.Accounts, Account.usesCertificate)
	err = s.protocol.tryAccount(s, wire.Trial{Account: a, Dial: dial, ServerTLS: s.Upstream.TLS != nil,
		Reserved: p.reservedUsers(s),
		First:    first >= 0 && s.Accounts[first].Name == account,
		Server:   trialServer{formerUpstream{conn: &conn{proxy: p, service: s, account: account}}, dial}})
	if advice, ok := errors.AsType[wire.Advice](err); ok {
		return string(advice), nil
	}
	if around, ok := errors.AsType[*wire.WayAround](err); ok {
		remedy = around.Remedy
	}
	return remedy, err
}

// reservedUsers returns the accounts with a certificate, of all services that have the same server as s.
func (p *Proxy) reservedUsers(s *service) (names []string) {
	for _, other := range p.routes.Load().services {
		if other.connector != s.connector || !other.Upstream.is(s.Upstream.Address) {
			continue
		}

		for _, a := range other.Accounts {
			if a.usesCertificate() {
				names = append(names, a.Name)
			}
		}
	}
	return names
}

// trialConn counts each reply as progress, so that a distant or busy server isn't reported as a broken one.
type trialConn struct {
	wire.Conn
	onReply func()
}

func (c trialConn) Peek(n int) ([]byte, error) {
	data, err := c.Conn.Peek(n)
	if err == nil {
		c.onReply()
	}
	return data, err
}

// trialServer is wire.Trial.Server.
type trialServer struct {
	formerUpstream
	dial func() (wire.Conn, error)
}

func (s trialServer) Dial(context.Context) (wire.Conn, error) { return s.dial() }

// DialUpstream connects to the server of a service without a handler, as for a client. Ctx must have a deadline, and its
// end closes the connection.
func (p *Proxy) DialUpstream(ctx context.Context, service string) (net.Conn, error) {
	s := p.routes.Load().services[service]
	if s == nil {
		return nil, fmt.Errorf("no service named %s", service)
	}
	conn, err := p.dialForTrial(ctx, s)
	if err == nil && s.Upstream.TLS != nil {
		_, err = conn.StartTLS()
	}
	return conn, err
}

// dialForTrial opens a connection whose PROXY header names the proxy as the client.
func (p *Proxy) dialForTrial(ctx context.Context, s *service) (wire.Conn, error) {
	l, err := p.dialUpstream(ctx, s, nil, "", leaveReserve)
	if err != nil {
		return nil, err
	}
	stall.Step(ctx)

	if s.Upstream.ProxyProtocol {
		err = proxyheader.Header{Source: addrPortOf(l.LocalAddr()), Destination: addrPortOf(l.RemoteAddr())}.Write(l)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	context.AfterFunc(ctx, func() { l.Close() }) // the protocols set deadlines of their own
	return l, nil
}
