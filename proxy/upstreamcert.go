// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
)

// This file checks the certificate of an upstream by its authority alone, and tells the operator which key of
// upstream_tls corrects a refused certificate. It does no I/O.

// CheckAuthorityOnly makes a client accept each valid server certificate from c.RootCAs, whatever host it names. Without
// RootCAs it accepts none: anybody can get a certificate from the system's authorities.
func CheckAuthorityOnly(c *tls.Config) {
	roots := c.RootCAs
	if roots == nil {
		roots = x509.NewCertPool()
	}

	c.InsecureSkipVerify = true // VerifyConnection checks the chain
	c.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates // never empty at a client
		intermediates := x509.NewCertPool()
		for _, certificate := range chain[1:] {
			intermediates.AddCert(certificate)
		}

		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates}); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return nil
	}
}

// explainCertificate adds what to do to the error of a handshake, if the upstream's certificate has caused it.
func explainCertificate(err error) error {
	if wrong, ok := errors.AsType[x509.HostnameError](err); ok {
		const caOnly = "upstream_tls.ca_only: true, if the CA in upstream_tls.ca signs only for this server"
		if len(wrong.Certificate.DNSNames) == 0 && len(wrong.Certificate.IPAddresses) == 0 {
			return &refused{"the server's certificate has no host name; set " + caOnly, err}
		}
		return fmt.Errorf("%w; set upstream_tls.server_name to a name in the certificate, or %s", err, caOnly)
	}

	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; set upstream_tls.ca to a file containing the CA that issued the server's certificate", err)
	}
	return err
}

// refused replaces the text of an error that would mislead.
type refused struct {
	text string
	err  error
}

func (r *refused) Error() string { return r.text }
func (r *refused) Unwrap() error { return r.err }
