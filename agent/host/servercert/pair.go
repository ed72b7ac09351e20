// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// Pair is a certificate with its chain, and its key, in PEM.
type Pair struct {
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"`
}

// Equal reports whether both pairs have the same bytes.
func (p Pair) Equal(q Pair) bool {
	return bytes.Equal(p.Certificate, q.Certificate) && bytes.Equal(p.Key, q.Key)
}

// parse returns a certificate that has its Leaf.
func (p Pair) parse() (*tls.Certificate, error) {
	cert, err := p.Load()
	if err != nil {
		return nil, fmt.Errorf("certificate and key: %w", err)
	}
	return withLeaf(&cert), nil
}

// Check returns why clients may refuse the pair at this time, or nil. It does not check names and authorities.
func (p Pair) Check(now time.Time) error {
	cert, err := p.parse()
	switch {
	case err != nil:
		return err
	case isCut(p.Certificate) || len(chainOf(cert)) < len(cert.Certificate):
		return errors.New("the chain is truncated or corrupt")
	case now.After(cert.Leaf.NotAfter):
		return fmt.Errorf("the certificate expired on %s UTC", cert.Leaf.NotAfter.UTC().Format(time.DateTime))
	case now.Before(cert.Leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s UTC", cert.Leaf.NotBefore.UTC().Format(time.DateTime))
	}
	return nil
}

// CheckRenewal returns why the pair must not replace old without an operator, or nil. A file that is cut between two
// certificates looks whole. So a chain may only get shorter if it still leads to a root.
func (p Pair) CheckRenewal(old Pair, now time.Time) error {
	if err := p.Check(now); err != nil {
		return err
	}
	cert, _ := p.parse() // Check has parsed it
	was, err := old.parse()
	if err == nil && len(cert.Certificate) < len(was.Certificate) && authoritiesOf(chainOf(cert)) == nil {
		return errors.New("the chain is shorter than the one in use and doesn't lead to a known root")
	}
	return nil
}

// isCut reports whether a file has a PEM block that is not whole. crypto/tls skips such blocks.
func isCut(file []byte) bool {
	begun, rest := bytes.Count(file, []byte("-----BEGIN")), file
	for block, after := pem.Decode(rest); block != nil; block, after = pem.Decode(rest) {
		begun, rest = begun-1, after
	}
	return begun > 0 || bytes.HasPrefix(bytes.TrimSpace(rest), []byte("-"))
}

// withLeaf returns cert, or a copy that has the Leaf. The first certificate must have been checked.
func withLeaf(cert *tls.Certificate) *tls.Certificate {
	if cert.Leaf != nil {
		return cert
	}
	whole := *cert
	whole.Leaf = chainOf(cert)[0]
	return &whole
}

// chainOf leaves out the certificates that it cannot parse. crypto/tls has checked the first one.
func chainOf(cert *tls.Certificate) (chain []*x509.Certificate) {
	for _, der := range cert.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}
