// SPDX-License-Identifier: Apache-2.0

package selfsigned

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Issuer is an intermediate authority below a root. It issues any number of certificates, as for renewals.
type Issuer struct {
	root, own    *x509.Certificate
	rootKey, key *ecdsa.PrivateKey
}

// Order describes a certificate.
type Order struct {
	Hosts               []string  // names and addresses
	RSA                 bool      // default: ECDSA
	NotBefore, NotAfter time.Time // default: an hour ago, and in an hour
}

// NewIssuer returns an issuer with a new root.
func NewIssuer(t testing.TB) *Issuer {
	t.Helper()
	template := authorityTemplate("Test Root")
	var i Issuer
	i.root, i.rootKey = issue(t, template, template, nil)
	return i.Sibling(t)
}

// Sibling returns another issuer below the same root.
func (i *Issuer) Sibling(t testing.TB) *Issuer {
	t.Helper()
	next := *i
	next.own, next.key = issue(t, authorityTemplate("Test Intermediate"), i.root, i.rootKey)
	return &next
}

// For returns a certificate with a new key for hosts.
func (i *Issuer) For(t testing.TB, hosts ...string) Issued {
	t.Helper()
	return i.Issue(t, Order{Hosts: hosts})
}

// Issue returns a certificate with a new key.
func (i *Issuer) Issue(t testing.TB, o Order) Issued {
	t.Helper()
	template := &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature,
		NotBefore: cmp.Or(o.NotBefore, time.Now().Add(-time.Hour)), NotAfter: cmp.Or(o.NotAfter, time.Now().Add(time.Hour))}
	for _, host := range o.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	var key crypto.Signer
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if o.RSA {
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	}
	kit.Check(t, err)
	der := kit.Must(x509.CreateCertificate(rand.Reader, template, i.own, key.Public(), i.key))(t)
	private := kit.Must(x509.MarshalPKCS8PrivateKey(key))(t)
	return Issued{encode(&x509.Certificate{Raw: der}), encode(i.own), encode(i.root),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})}
}

// Full returns the chain with its root.
func (i Issued) Full() []byte { return Chain(i.Leaf, i.Intermediate, i.Root) }

// Parse returns the certificates of a chain.
func Parse(t testing.TB, chain []byte) (list []*x509.Certificate) {
	t.Helper()
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		c := kit.Must(x509.ParseCertificate(block.Bytes))(t)
		list = append(list, c)
	}
	return list
}

func authorityTemplate(name string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign}
}
