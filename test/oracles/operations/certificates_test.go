// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

const (
	chainFile = "/etc/curfew/fullchain.pem"
	keyFile   = "/etc/curfew/privkey.pem"
)

// makeAuthorities makes two public authorities, which all machines trust.
func (s *site) makeAuthorities() {
	for range 2 {
		issuer := selfsigned.NewIssuer(s.t)
		s.authorities = append(s.authorities, issuer)
		s.trustedRoots += string(issuer.For(s.t).Root)
	}
}

// addCertificate follows "Certificates" in docs/guides/production.md.
func (s *site) addCertificate() {
	s.issuer = s.authorities[0]
	for _, n := range s.gateways() {
		n.configureCertificate()
		n.apply()
	}
}

func (n *node) configureCertificate() {
	n.fetchCertificate()
	n.edit(func(c object) { c["tls"] = object{"certificate": chainFile, "key": keyFile} })
}

// fetchCertificate writes a new key, and a chain without its root, as certbot does.
func (n *node) fetchCertificate() *x509.Certificate {
	s := n.site
	issued := s.issuer.Issue(s.t, selfsigned.Order{
		Hosts: []string{siteName, feedName, n.name + domain}, NotAfter: time.Now().AddDate(0, 0, 90)})
	n.write(keyFile, string(issued.Key), 0o600)
	n.write(chainFile, string(selfsigned.Chain(issued.Leaf, issued.Intermediate)), 0o644)
	return selfsigned.Parse(s.t, issued.Leaf)[0]
}

// renewCertificates only replaces the files. No operator is there to read a warning.
func (s *site) renewCertificates() {
	for _, n := range s.gateways() {
		renewed := n.fetchCertificate()
		s.await("an agent picks up a renewal", func() error { return n.presents(renewed) })
	}
}

func (n *node) presents(want *x509.Certificate) error {
	tcp, err := n.site.guests.net.Dial("", n.gatewayAddress(), harness.Timeout)
	if err != nil {
		return err
	}
	defer tcp.Close()
	n.site.check(tcp.SetDeadline(time.Now().Add(harness.Timeout)))

	conn := tls.Client(tcp, &tls.Config{ServerName: siteName, InsecureSkipVerify: true}) // only reads the certificate
	if err := conn.Handshake(); err != nil {
		return err
	}
	return unless(conn.ConnectionState().PeerCertificates[0].Equal(want), "%s has another certificate", n.name)
}

func (s *site) changeIntermediate() {
	s.issuer = s.issuer.Sibling(s.t)
	s.renewCertificates()
}

func (s *site) changeRoot() {
	slices.Reverse(s.authorities)
	s.issuer = s.authorities[0]
	s.renewCertificates()
}
