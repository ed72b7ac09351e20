// SPDX-License-Identifier: Apache-2.0

package selfsigned

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Issued is a certificate in PEM. An intermediate authority below a root issued it, as in companies.
type Issued struct{ Leaf, Intermediate, Root, Key []byte }

// Chain joins certificates to a chain as servers use it.
func Chain(certificates ...[]byte) []byte { return bytes.Join(certificates, nil) }

// NewIssued returns a certificate for the IP address 127.0.0.1 and the name localhost.
func NewIssued(t testing.TB) Issued {
	t.Helper()
	rootTemplate := authorityTemplate("Test Root")
	root, rootKey := issue(t, rootTemplate, rootTemplate, nil)
	intermediate, intermediateKey := issue(t, authorityTemplate("Test Intermediate"), root, rootKey)
	leaf, key := issue(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, intermediate, intermediateKey)
	return Issued{encode(leaf), encode(intermediate), encode(root), encodeKey(t, key)}
}

func encode(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

func encodeKey(t testing.TB, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	der := kit.Must(x509.MarshalPKCS8PrivateKey(key))(t)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// issue returns a certificate that is valid for an hour. The issuer's key signs it. Without an issuer it is self-signed.
func issue(t testing.TB, template, issuer *x509.Certificate, issuerKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key := kit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	if issuerKey == nil {
		issuerKey = key
	}
	template.SerialNumber, template.NotBefore, template.NotAfter = big.NewInt(time.Now().UnixNano()), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	der := kit.Must(x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), issuerKey))(t)
	cert := kit.Must(x509.ParseCertificate(der))(t)
	return cert, key
}
