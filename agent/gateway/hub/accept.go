// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// helloTimeout limits a Hello and its Welcome, which can need an authority.
const helloTimeout = 10 * time.Second

// Certificate implements proxy.Connectors.
func (h *Hub) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	for _, protocol := range hello.SupportedProtos {
		if id, ok := strings.CutPrefix(protocol, dialout.ALPNMember); ok && id != h.cfg.Identity.ID() {
			return nil, errors.New("the connector asked for a different node")
		}
	}
	return h.cfg.Identity.Certificate()
}

// Accept implements proxy.Connectors.
func (h *Hub) Accept(conn net.Conn, leaf *x509.Certificate, source netip.AddrPort) (keep func(), err error) {
	ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var hello dialout.Hello
	if err := dialout.Receive(conn, dialout.MaxFromConnector, &hello); err != nil {
		return nil, err
	}
	if hello.Callback != "" {
		return h.acceptCallback(conn, leaf, hello.Callback)
	}

	news := h.news.Load()
	var w dialout.Welcome
	var claims dialout.Claims
	if hello.Join != nil {
		err = h.askAuthority(ctx, signRequest{Join: hello.Join, Source: source}, &w)
	} else {
		claims, err = h.welcome(ctx, hello, leaf, &w)
	}
	if err == nil && hello.Join == nil && hello.Spare {
		w.ProbeEvery = h.cfg.Settings.Load().KeepAlive
		err = h.refuseCopy(ctx, claims.Name, processOf(hello, leaf), source.Addr())
		w.Duplicate = errors.Is(err, errDuplicate)
	}
	if err != nil {
		w.Error = err.Error()
	}
	if err := errors.Join(err, dialout.Send(conn, w)); err != nil || hello.Join != nil || !hello.Spare {
		return nil, err
	}
	s := &spare{Conn: conn, process: processOf(hello, leaf), expires: leaf.NotAfter, news: news, tracks: hello.Tracks}
	s.probes = newProbes(w.ProbeEvery)
	s.origin = dialout.Origin{Version: hello.Version, Address: source.Addr()}.Clean()
	return func() { h.keep(claims, s, source) }, nil
}

// InstanceOf tells a connector from its stand-ins, by its certificate.
func InstanceOf(leaf *x509.Certificate) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(leaf.RawSubjectPublicKeyInfo))
}

// verify returns the claims in a certificate, which can be nil.
func (h *Hub) verify(leaf *x509.Certificate) (dialout.Claims, error) {
	if leaf == nil {
		return dialout.Claims{}, errors.New("the connector has neither a certificate nor a token")
	}
	return dialout.Verify(leaf, h.cfg.Identity.Root(), h.cfg.Clock.Wall())
}

// welcome answers a connector with a certificate.
func (h *Hub) welcome(ctx context.Context, hello dialout.Hello, leaf *x509.Certificate,
	w *dialout.Welcome) (claims dialout.Claims, err error) {
	if claims, err = h.verify(leaf); err != nil {
		return claims, err
	}
	if w.Removals = h.removalsOf(claims); w.Removals != nil {
		return claims, fmt.Errorf("%s: %w", claims.Name, errRemoved)
	}
	for _, id := range hello.Members[:min(len(hello.Members), dialout.MaxMembers)] {
		if removal, removed := h.cfg.Identity.Removal(id); removed {
			w.Removals = append(w.Removals, removal)
		}
	}
	w.Members = h.cfg.Catalog.Get().Hubs()
	switch self := h.cfg.Identity.ID(); {
	case hello.Renew:
		err = h.askAuthority(ctx, signRequest{Certificate: leaf.Raw}, w)
	case !hello.Spare:
	case !slices.ContainsFunc(w.Members, func(m dialout.Member) bool { return m.ID == self }):
		err = errors.New("the node has no service that uses connectors")
	default:
		err = h.enter(claims)
	}
	if err == nil && hello.Spare {
		w.Connectors, err = h.checkRoom(claims)
	}
	return claims, err
}
