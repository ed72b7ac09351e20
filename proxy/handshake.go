// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Protocols that clients may negotiate (RFC 7301).
const (
	alpnCurfew = tunnelhello.ByService
	alpnHTTP   = "http/1.1" // the API and web applications
	alpnHTTP2  = "h2"
)

// handshake is one TLS handshake with a client.
//
// It accepts any self-signed certificate, because only the key matters. With TLS 1.3, the session of the key is looked up after the
// handshake. Then the client has proved that it has the key, and the proxy can choose the alert for a refusal: crypto/tls always sends
// bad_certificate. With TLS 1.2, the lookup is part of the handshake. Otherwise a refused client would believe that it is connected.
type handshake struct {
	conn      *conn
	service   *service // nil until the TLS server name has selected it
	secrets   secrets
	connector bool  // the client is one
	tunnel    bool  // the client is curfew itself
	refusal   error // the error of a callback, or nil
}

// handshake returns the client's leg of a TLS connection, and finds its session. With a leg and an error, the error can be sent to the
// client. Without both, the connection was handed to an HTTP server, or redirected.
func (c *conn) handshake(in *recordConn, b *binding) (leg, error) {
	c.setDeadline(time.Now().Add(c.proxy.cfg.Limits.Handshake))
	h := &handshake{conn: c, service: b.service}
	if b.kind == shared || b.service.protocol.browsers {
		if first, err := in.Peek(1); err != nil {
			return nil, in.refusal(err)
		} else if startsHTTP(first[0]) {
			return nil, c.redirect(in, b)
		}
	}
	if l, err := c.beforeTLS(in, b); err != nil {
		return l, err
	}
	conn := tls.Server(in, h.firstConfig(b))
	if err := conn.Handshake(); err != nil {
		if h.refusal != nil {
			err = h.refusal
		} else if isClose(err) && conn.ConnectionState().CipherSuite != 0 { // a check need not send its last message
			err = errCheck
		}
		return nil, in.refusal(err)
	}
	if c.unnamed() && !h.connector && (h.service == nil || h.service.protocol.browsers) {
		return nil, c.serveUnnamed(conn, in)
	}
	return h.finish(conn, in, b)
}

// finish takes the steps of conn.handshake that follow the TLS handshake.
func (h *handshake) finish(conn *tls.Conn, in *recordConn, b *binding) (leg, error) {
	c := h.conn
	c.setDeadline(time.Time{})
	if h.connector {
		return nil, h.serveConnector(conn, in)
	}
	if h.service == nil {
		c.handOver(conn)
		return nil, nil
	}
	c.service = h.service
	if h.tunnel {
		c.tunnelID = session.TunnelIDOf(conn.ConnectionState())
		if age, watched := tunnelhello.ParseWatched(conn.ConnectionState().NegotiatedProtocol); watched {
			c.input = new(c.since.Add(-age))
		}
	}
	if b.kind == shared {
		if err := c.checkDescriptor(quota.Service); err != nil {
			return nil, err
		}
	}
	if c.service.protocol.browsers {
		if in.sock.takesFillers { // the socket must know of each write
			in.Conn = webSocket{legSocket{in.Conn, in.sock}}
		}
		c.serveBrowser(conn)
		return nil, nil
	}
	if b.kind == shared && (c.handler == nil || !c.service.takesPostgres()) {
		c.handler = c.service.handlerFor(c)
	}
	client, err := h.secrets.takeOver(conn, in, false)
	if err != nil {
		return nil, session.Refuse(session.ReasonInternal, err)
	}
	c.negotiated = conn.ConnectionState().NegotiatedProtocol
	c.tunnel = tunnelhello.IsProtocol(c.negotiated)
	if c.session == nil {
		err = h.lookUp(conn.ConnectionState())
		c.keyless = session.ReasonOf(err) == session.ReasonNoCertificate
	}
	return client, err
}

// beforeTLS serves what a client sends before its TLS handshake. With a leg and an error, the error can be sent to the
// client in clear text.
func (c *conn) beforeTLS(in *recordConn, b *binding) (leg, error) {
	if b.kind != shared {
		c.handler = b.service.handlerFor(c)
	} else if first, err := in.Peek(1); err != nil {
		return nil, in.refusal(err)
	} else if first[0] != typeHandshake { // on the shared port, only PostgreSQL clients start in clear text
		c.handler = newPostgres(c)
	}
	if c.handler == nil {
		return nil, nil
	}
	switch err := c.handler.BeforeTLS(in); {
	case errors.Is(err, wire.ErrNoTLS):
		return &plainLeg{sock: c.sock}, session.Refuse(session.ReasonNoCertificate, err)
	case err != nil:
		return nil, in.refusal(err)
	}
	return nil, nil
}

// firstConfig returns the configuration that applies until the client's hello is known.
func (h *handshake) firstConfig(b *binding) *tls.Config {
	config := h.serverConfig()
	if b.kind == shared {
		config.GetConfigForClient = h.route
	} else if h.service.protocol.browsers {
		config.GetConfigForClient = h.browserConfig
	}
	return config
}

// serverConfig returns the configuration for this handshake only.
func (h *handshake) serverConfig() *tls.Config {
	config := &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		GetCertificate:              h.conn.proxy.cfg.Agent.Certificate,
		ClientAuth:                  tls.RequestClientCert,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
		KeyLogWriter:                &h.secrets,
	}
	if h.service != nil {
		config.MinVersion = h.service.minTLS
		config.NextProtos = h.service.protos
		config.VerifyConnection = h.verifyTLS12
	}
	return config
}

// route implements tls.Config.GetConfigForClient for the shared port.
func (h *handshake) route(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	h.conn.sock.takesFillers = takesFillers(hello)
	if p := h.conn.proxy; p.cfg.Connectors != nil && slices.Contains(hello.SupportedProtos, dialout.ALPN) {
		config, err := p.connectorConfig(hello, &h.secrets)
		h.connector, h.refusal = true, err
		return config, err
	}
	routes := h.conn.proxy.routes.Load()
	tunnel := tunnelhello.IsTunnel(hello)
	h.tunnel = tunnel
	h.service = routes.lookup(tunnelhello.Name(hello), tunnel)
	h.conn.sharedPort = tunnel && !slices.Contains(hello.SupportedProtos, alpnAccounts)
	h.conn.forCluster = slices.Contains(hello.SupportedProtos, api.ALPNKubernetes)
	if h.declines(hello) {
		h.refusal = errCheck
		return nil, h.refusal
	}
	if h.service != nil {
		h.conn.service = h.service
		return h.serviceConfig(hello)
	}
	if h.conn.handler != nil || tunnel {
		h.refusal = session.Refuse(session.ReasonUnknownService, errors.New("server name "+tunnelhello.Name(hello)))
		return &tls.Config{}, nil // no certificate: crypto/tls sends unrecognized_name
	}
	return h.apiConfig(hello), nil
}

// serviceConfig returns the configuration for a client of a service at the shared port.
func (h *handshake) serviceConfig(hello *tls.ClientHelloInfo) (config *tls.Config, err error) {
	if h.service.protocol.browsers {
		config, err = h.browserConfig(hello)
	} else {
		config = h.serverConfig()
	}

	if mark := tunnelhello.WatchedOf(hello); err == nil && mark != "" && h.service.CountPerson {
		config.NextProtos = []string{mark} // tells the client to report input
	}
	return config, err
}

func takesFillers(hello *tls.ClientHelloInfo) bool {
	return slices.Contains(hello.SupportedProtos, filler.ALPN)
}

func (h *handshake) declines(hello *tls.ClientHelloInfo) bool {
	name := ""
	if h.service != nil {
		name = h.service.Name
	}
	return h.conn.proxy.cfg.Agent.Declines(hello, name)
}

// apiSuites are the cipher suites of TLS 1.2 for the API: those with forward secrecy and authenticated encryption.
var apiSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// apiConfig returns the configuration for a client of the API. Some providers send their events only with TLS 1.2.
// Such a client is not asked for a certificate, which would travel in clear text.
func (h *handshake) apiConfig(hello *tls.ClientHelloInfo) *tls.Config {
	config := h.serverConfig()
	config.KeyLogWriter = nil
	config.NextProtos = []string{alpnHTTP}
	if !h.conn.unnamed() {
		config.NextProtos = []string{alpnHTTP2, alpnHTTP}
	}
	if isBrowser(hello) { // it would ask its user, and Chromium can fail the requests of other tabs meanwhile
		config.ClientAuth = tls.NoClientCert
	}
	if !slices.Contains(hello.SupportedVersions, tls.VersionTLS13) {
		config.MinVersion, config.CipherSuites, config.ClientAuth = tls.VersionTLS12, apiSuites, tls.NoClientCert
	}
	return config
}

func (h *handshake) verifyTLS12(state tls.ConnectionState) error {
	if state.Version >= tls.VersionTLS13 || h.service.newHandler != nil {
		return nil // looked up after the handshake: see the type, or the protocol has a message for refusals
	}
	h.refusal = h.lookUp(state)
	return h.refusal
}

// lookUp finds the session of the client's key.
func (h *handshake) lookUp(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return session.Refuse(session.ReasonNoCertificate, nil)
	}
	s, err := h.conn.proxy.cfg.Sessions.ByKey(session.KeyOf(state.PeerCertificates[0]))
	if err != nil {
		return err
	}
	h.conn.session = &s
	return nil
}

// refusal adds a reason to the error of a handshake over c.
func (c *recordConn) refusal(err error) error {
	switch {
	case session.ReasonOf(err) != session.ReasonInternal:
		return err // from a callback
	case !c.any && isClose(err):
		return errCheck
	case errors.Is(err, os.ErrDeadlineExceeded):
		return session.Refuse(session.ReasonHandshakeTime, err)
	}
	return session.Refuse(session.ReasonHandshake, err)
}
