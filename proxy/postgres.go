// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/postgres"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// postgresKey is a cancel key in Proxy.names. Its value is the *conn, or an *elsewhere.
type postgresKey string

// postgresHandlers implements protocol.handlers.
func postgresHandlers(s *service) func(*conn) wire.Handler {
	indirect := new(atomic.Bool)
	return func(c *conn) wire.Handler {
		h := newPostgres(c)
		h.Indirect = indirect
		h.Logins = &s.postgres
		return h
	}
}

func newPostgres(c *conn) *postgres.Handler {
	return &postgres.Handler{OnKey: func(key string) { c.publish(postgresKey(key), c) }}
}

// takesPostgres reports whether a client that has asked for TLS as PostgreSQL does is served in that protocol.
func (s *service) takesPostgres() bool {
	return s.Protocol == ProtocolPostgres || s.protocol == protocolsByName[ProtocolTCP] && s.Upstream.TLS == nil
}

// serveCancelRequest forwards a client's cancel request, if err is one, and returns the error of that. Otherwise it
// returns err.
//
// The key must belong to a live connection. Only a client that was admitted to the service may also name another one:
// its connection can be on another node.
func (c *conn) serveCancelRequest(err error, admitted bool) error {
	request, ok := errors.AsType[*postgres.CancelRequest](err)
	if !ok {
		return err
	}
	value, _ := c.proxy.names.Load(postgresKey(request.Key))
	var record *session.Connection // of the key; nil if it is not known
	forwarding, forward := &c.forwarding, func() error { return c.sendCancel(request.Key) }
	switch target := value.(type) {
	case *conn:
		record, forwarding = target.record, &target.forwarding
		forward = func() error { return target.sendCancel(request.Key) }
	case *elsewhere:
		record, forwarding, forward = target.record, &target.forwarding, target.forward
	}
	// A stranger at the same address must not keep users from cancelling their own statements.
	own := record != nil && c.session != nil && c.session.ID == record.Session()
	source, now := c.source.Addr(), time.Now()
	if !own && !c.proxy.wrongKeys.Allow(source, now) {
		return session.Refuse(session.ReasonTooMany, errors.New("cancel requests with an invalid key"))
	}
	if record == nil {
		if c.proxy.wrongKeys.Add(source, now); !admitted {
			return session.Refuse(session.ReasonNoCertificate, errors.New("the cancel request matches no live connection"))
		}
	}
	if !forwarding.CompareAndSwap(false, true) {
		return session.Refuse(session.ReasonTooMany, errors.New("cancel requests for one connection"))
	}
	defer forwarding.Store(false)
	if err := forward(); err != nil {
		return upstreamRefusal(session.ReasonUpstreamRefused, fmt.Errorf("cancel request: %w", err))
	}
	return nil
}

// sendCancel sends a cancel request to the server of c.
func (c *conn) sendCancel(key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.service.Upstream.Timeout)
	defer cancel()
	err := (&postgres.CancelRequest{Key: key}).Send(ctx, c.dialSameServer, c.service.tlsForCancels())
	if err == nil {
		c.proxy.log.Debug("cancel request forwarded", "connection", c.id)
	}
	return err
}
