// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"slices"

	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
)

// Extensions of TLS that tell libraries apart.
const (
	extStatusRequest           = 5
	extCertificateTimestamp    = 18
	extEncryptThenMAC          = 22
	extRecordSizeLimit         = 28
	extDelegatedCredential     = 34
	extSessionTicket           = 35
	extSignatureAlgorithmsCert = 50
)

// browserConfig returns the TLS configuration for a client of a web application. Only a program is asked for a
// certificate, because a browser would ask its user to choose one.
func (h *handshake) browserConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	config := &tls.Config{MinVersion: h.service.minTLS, GetCertificate: h.conn.proxy.cfg.Agent.Certificate,
		NextProtos: []string{alpnCurfew, tunnelhello.ByHost, alpnHTTP2, alpnHTTP}, SessionTicketsDisabled: true}
	if h.conn.unnamed() {
		config.NextProtos = []string{alpnCurfew, tunnelhello.ByHost, alpnHTTP} // for serveUnnamed
	}
	if isProgram(hello) {
		config.ClientAuth = tls.RequestClientCert
	}
	return config, nil
}

// isProgram reports whether a hello has something that those of Chromium, Firefox and Safari never have. The answer
// grants nothing: it only decides whether the client can show a certificate.
func isProgram(hello *tls.ClientHelloInfo) bool {
	has := func(extension uint16) bool { return slices.Contains(hello.Extensions, extension) }
	switch {
	case tunnelhello.IsTunnel(hello):
		return true
	case slices.ContainsFunc(hello.CipherSuites, isGrease): // Chromium, Safari
		return false
	case len(hello.SupportedProtos) == 0, has(extSignatureAlgorithmsCert): // wget; Go, Java
		return true
	case has(extCertificateTimestamp) && endsWithTLS13(hello.CipherSuites): // older Go
		return !has(extRecordSizeLimit) // or it can be a Firefox in which TLS 1.2 is turned off
	}
	// OpenSSL and GnuTLS. With both other extensions, it can be a browser that is built on one of them.
	return has(extEncryptThenMAC) && !(has(extStatusRequest) && has(extSessionTicket))
}

// isBrowser reports whether a hello is like those of Chromium, Safari or Firefox. Clients that are neither this nor
// isProgram are asked for a certificate by the gateway's API, which needs one, but not by web applications.
func isBrowser(hello *tls.ClientHelloInfo) bool {
	return slices.Contains(hello.SupportedProtos, alpnHTTP2) &&
		(slices.ContainsFunc(hello.CipherSuites, isGrease) || slices.Contains(hello.Extensions, extDelegatedCredential))
}

// endsWithTLS13 reports whether the last cipher suite is one of TLS 1.3. Go lists those last, and browsers first.
func endsWithTLS13(suites []uint16) bool { return len(suites) > 0 && suites[len(suites)-1]>>8 == 0x13 }

// isGrease reports whether a value is one of those that RFC 8701 reserves.
func isGrease(value uint16) bool { return value&0x0f0f == 0x0a0a && value>>8 == value&0xff }
