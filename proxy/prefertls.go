// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// prefersTLS reports whether wire.TLSPolicy.Prefer applies: the protocol negotiates TLS, the service has no
// upstream_tls, and the traffic would cross a network.
func (s *service) prefersTLS() bool {
	to := &s.Upstream
	isLocal := servicename.IsLoopback(to.Address) || strings.HasPrefix(to.Address, "/")
	return s.protocol.tryTLS != nil && to.TLS == nil && !isLocal
}

// upstreamForCancels returns the upstream with the TLS settings for the proxy's own connections. A reload can add
// upstream_tls after a connection began, and the password of cancel_as must then go to no unchecked server.
func (s *service) upstreamForCancels() *Upstream {
	now := s.routes.Load().services[s.Name]
	if s.Upstream.TLS == nil && now != nil && now.Upstream.is(s.Upstream.Address) {
		return &now.Upstream
	}
	return &s.Upstream
}

func (s *service) tlsForCancels() wire.TLSPolicy {
	checked := s.upstreamForCancels().TLS
	return wire.TLSPolicy{Checked: checked, Prefer: checked == nil && s.prefersTLS()}
}

// TLSTrial is the result of Proxy.TryTLS.
type TLSTrial struct {
	// Refusal says why the server has no TLS for the proxy. It is nil after a handshake.
	Refusal error
	// Fallbacks counts the logins since the last reload that the server took only without TLS, although it offered TLS.
	Fallbacks int64
}

// TryTLS finds out whether the traffic to a database without upstream_tls is encrypted. It returns nil for the services
// for which the proxy doesn't try TLS by itself. Ctx must have a deadline.
func (p *Proxy) TryTLS(ctx context.Context, service string) (*TLSTrial, error) {
	s := p.routes.Load().services[service]
	if s == nil || !s.prefersTLS() {
		return nil, nil
	}

	server, err := p.dialForTrial(ctx, s)
	if err != nil {
		return nil, err
	}
	defer server.Close()

	err = s.protocol.tryTLS(s, server)
	if err != nil && (!wire.RefusesTLS(err) || ctx.Err() != nil) {
		return nil, fmt.Errorf("try TLS: %w", err)
	}
	return &TLSTrial{Refusal: err, Fallbacks: s.fallbacks.Load()}, nil
}
