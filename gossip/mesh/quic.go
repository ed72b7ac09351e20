// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"
)

const (
	protocolMesh = "curfew-mesh/1"
	protocolJoin = "curfew-join/1"
	// serverName is the same for every node, because TLS sends it unencrypted.
	serverName = "curfew"

	maxPending     = 256 // incoming connections without a hello
	freeHandshakes = 20  // a second; beyond that a client must first prove its address (QUIC Retry)
	handshakeBurst = 100

	handshakeTimeout = 2 * time.Second
	idleTimeout      = 10 * time.Second

	maxIncomingStreams = 64 // of each kind, of one link

	// udpPayload is the least that QUIC allows. With the headers of UDP and IPv6, it fits into an MTU of 1280 bytes.
	udpPayload = 1200
)

// Codes with which connections are closed.
const (
	codeClosing quic.ApplicationErrorCode = iota
	codeRefused
	codeReplaced
	codeRemoved   // the text is the reason of a Refusal
	codeDuplicate // another process has the same name
)

var errTooMany = errors.New("too many connections")

// attempt is an incoming connection until it becomes a link, joins, or fails.
type attempt struct {
	own     atomic.Pointer[tls.Certificate] // the certificate that this node sent
	settled atomic.Bool

	wantsLink atomic.Bool // and not to join
}

type attemptKey struct{}

// newTransport configures the socket. Beyond a rate, clients must prove their addresses, which takes one more round trip.
// Otherwise an attacker with a forged source address could make this node send 3.4 times as much as he does.
func (m *Mesh) newTransport(key *quic.StatelessResetKey) *quic.Transport {
	free := rate.NewLimiter(freeHandshakes, handshakeBurst)
	return &quic.Transport{
		Conn:                             m.socket,
		ConnectionIDLength:               8,
		StatelessResetKey:                key,
		DisableVersionNegotiationPackets: true,
		VerifySourceAddress:              func(net.Addr) bool { return !free.Allow() },
		ConnContext:                      m.admit,
		Tracer:                           drops{m.counts},
	}
}

// admit limits the incoming connections without a hello, and counts those that fail.
func (m *Mesh) admit(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
	if m.pending.Add(1) > maxPending {
		m.pending.Add(-1)
		m.counts.Inc(EventConnRefused)
		return nil, errTooMany
	}
	a := new(attempt)
	ctx = context.WithValue(ctx, attemptKey{}, a)
	context.AfterFunc(ctx, func() {
		m.settle(a, EventHandshakeFailed)
		m.reportDistrust(a, client.RemoteAddr, context.Cause(ctx))
	})
	return ctx, nil
}

// settle ends an attempt, and counts an event unless that is empty. Later calls have no effect.
func (m *Mesh) settle(a *attempt, event string) {
	if !a.settled.CompareAndSwap(false, true) {
		return
	}
	m.pending.Add(-1)
	if event != "" {
		m.counts.Inc(event)
	}
}

// baseConfig has what links and joins share. Their packets never grow, because quic-go does not shrink them when the
// route moves into a tunnel. Keep-alives would then hold up a link that loses all large messages.
func baseConfig() *quic.Config {
	return &quic.Config{
		Versions:                []quic.Version{quic.Version1},
		HandshakeIdleTimeout:    handshakeTimeout,
		MaxIdleTimeout:          idleTimeout,
		InitialPacketSize:       udpPayload,
		DisablePathMTUDiscovery: true,
	}
}

func (m *Mesh) quicConfig() *quic.Config {
	c := baseConfig()
	c.KeepAlivePeriod = 3 * time.Second
	c.EnableDatagrams = true
	c.MaxIncomingStreams = maxIncomingStreams
	c.MaxIncomingUniStreams = maxIncomingStreams
	c.Tracer = traceDrops(m.counts)
	return c
}

// serverTLS requires a certificate of members, and none of nodes that want to join.
func (m *Mesh) serverTLS() *tls.Config {
	members := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{protocolMesh},
		SessionTicketsDisabled: true, // each link is a full handshake, so each is verified
		ClientAuth:             tls.RequireAnyClientCert,
		VerifyConnection:       m.verifyConnection,
		GetCertificate:         m.showCertificate,
	}
	joiners := members.Clone()
	joiners.NextProtos = []string{protocolJoin}
	joiners.ClientAuth = tls.NoClientCert
	joiners.VerifyConnection = nil
	choose := members.Clone()
	choose.GetConfigForClient = func(info *tls.ClientHelloInfo) (*tls.Config, error) {
		if m.cfg.Join != nil && slices.Contains(info.SupportedProtos, protocolJoin) {
			return joiners, nil
		}
		return members, nil
	}
	return choose
}

// showCertificate returns the certificate of this node, and notes it in the attempt.
func (m *Mesh) showCertificate(info *tls.ClientHelloInfo) (*tls.Certificate, error) {
	cert, err := m.trust.Certificate()
	if err != nil {
		return nil, fmt.Errorf("own certificate: %w", err)
	}
	if a, ok := info.Context().Value(attemptKey{}).(*attempt); ok {
		a.own.Store(cert)
		a.wantsLink.Store(slices.Contains(info.SupportedProtos, protocolMesh))
	}
	return cert, nil
}

// clientTLS returns the configuration for a dial with the certificate own.
func (m *Mesh) clientTLS(own *tls.Certificate) *tls.Config {
	conf := newTLS(protocolMesh, m.verifyConnection)
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil }
	return conf
}

// newTLS returns the configuration of a client. verify must check the certificates completely.
func newTLS(protocol string, verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, ServerName: serverName, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, VerifyConnection: verify, // certificates of nodes have no host names
	}
}

// codeNoProtocol is the TLS alert no_application_protocol as a code of QUIC (RFC 9001, sections 4.8 and 8.1).
const codeNoProtocol quic.TransportErrorCode = 0x178

// dialError wraps the error of a dial. It adds errVersion if the other node does not speak this version of the protocol.
func dialError(err error) error {
	if cause, ok := errors.AsType[*quic.TransportError](err); ok && cause.ErrorCode == codeNoProtocol {
		return fmt.Errorf("dial: %w: %w", err, errVersion)
	}
	return fmt.Errorf("dial: %w", err)
}

// verifyConnection checks the peer's certificate during the handshake. Both ends call it.
func (m *Mesh) verifyConnection(state tls.ConnectionState) error {
	_, err := m.verify(state.PeerCertificates)
	if err != nil {
		m.counts.Inc(EventPeerRefused)
	}
	if _, ok := errors.AsType[Refusal](err); ok {
		return nil // establish refuses the peer and sends the reason, which a failed handshake cannot do
	}
	return err
}

// verify returns the name of the peer with these certificates.
func (m *Mesh) verify(chain []*x509.Certificate) (string, error) {
	name, err := m.trust.Verify(chain)
	if err != nil {
		return "", err
	}
	if name == m.name {
		return "", ErrSelf
	}
	return name, nil
}
