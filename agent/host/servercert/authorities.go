// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Authorities returns, in PEM, the certificates of the authorities that issued the agent's certificate, from the issuer to
// the root. They are the file ca.pem for psql, redis-cli and other programs. OpenSSL needs the root. A self-signed
// certificate is its own authority. The root comes from the certificate's file, or from the roots that this host trusts. The
// result is nil if neither has it.
//
// Only the default certificates count. Some programs check no name, so they must not trust the public authority of a
// web application's certificate.
func (s *Source) Authorities() []byte {
	var all []*x509.Certificate
	for i, cert := range s.current.Load().defaults {
		own := authoritiesOf(chainOf(cert))
		if i == 0 && own == nil {
			return nil
		}
		for _, c := range own {
			if !slices.ContainsFunc(all, c.Equal) {
				all = append(all, c)
			}
		}
	}
	return encode(all)
}

// Anchor returns the certificate by which clients can know the gateway at a host for longest: the root above its
// certificate, or else the last authority in its chain. If no authority vouches for the host, it is the gateway's own.
func (s *Source) Anchor(host string) *x509.Certificate {
	chain := s.Chain()
	if root := api.ClusterRoot(chain); root != nil {
		return root
	}
	return cmp.Or(api.AuthorityOf(host, slices.Concat(chain, authoritiesOf(chain))), chain[0])
}

// authoritiesOf returns the authorities of a chain from the issuer to the root, or nil if the root is not known.
func authoritiesOf(chain []*x509.Certificate) []*x509.Certificate {
	if selfSigned(chain[0]) {
		return chain[:1]
	}
	opts := x509.VerifyOptions{Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range chain[1:] {
		if !selfSigned(c) {
			opts.Intermediates.AddCert(c)
			continue
		}
		if opts.Roots == nil { // nil means the roots of this host
			opts.Roots = x509.NewCertPool()
		}
		opts.Roots.AddCert(c)
	}
	verified, err := chain[0].Verify(opts)
	if err != nil {
		return nil
	}
	return verified[0][1:]
}

func selfSigned(c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, c.RawSubject) && c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

func encode(chain []*x509.Certificate) []byte {
	var out []byte
	for _, c := range chain {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return out
}
