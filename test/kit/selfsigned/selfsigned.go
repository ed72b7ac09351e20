// SPDX-License-Identifier: Apache-2.0

// Package selfsigned creates self-signed certificates for tests. They are valid for an hour.
package selfsigned

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"
)

// Certificate returns a new certificate with its key for a host name or IP address. Leaf is set.
func Certificate(t testing.TB, host string) tls.Certificate {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: host}, IsCA: true, BasicConstraintsValid: true}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{host}
	}
	leaf, key := issue(t, template, template, nil)
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// PEM returns a new certificate for a host, without its key.
func PEM(t testing.TB, host string) []byte {
	t.Helper()
	return encode(Certificate(t, host).Leaf)
}
