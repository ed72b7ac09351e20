// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// domain follows the name of a service in TLS server names.
const domain = ".curfew.test"

// authority issues the certificates of the gateways. Those of package selfsigned would expire during a long run.
type authority struct {
	root  *x509.Certificate
	key   *ecdsa.PrivateKey
	roots *x509.CertPool
	file  string // has root
}

func newAuthority(t *testing.T) *authority {
	a := &authority{roots: x509.NewCertPool(), file: filepath.Join(t.TempDir(), "root.pem")}
	a.root, a.key = a.issue(t, &x509.Certificate{Subject: pkix.Name{CommonName: "Soak Root"}, IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	a.roots.AddCert(a.root)
	replacePEM(t, a.file, "CERTIFICATE", a.root.Raw)
	return a
}

// issue returns a certificate with a new key. The first one is self-signed.
func (a *authority) issue(t *testing.T, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	key := kit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	issuer, issuerKey := a.root, a.key
	if issuer == nil {
		issuer, issuerKey = template, key
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(0, 3, 0)
	der := kit.Must(x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), issuerKey))(t)
	certificate := kit.Must(x509.ParseCertificate(der))(t)
	return certificate, key
}

// renew replaces tls.key and tls.pem in a directory, one after the other. It returns the new certificate.
func (a *authority) renew(t *testing.T, dir string) *x509.Certificate {
	leaf, key := a.issue(t, &x509.Certificate{Subject: pkix.Name{CommonName: "gateway"},
		DNSNames: []string{"*" + domain}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	der := kit.Must(x509.MarshalPKCS8PrivateKey(key))(t)
	replacePEM(t, filepath.Join(dir, "tls.key"), "PRIVATE KEY", der)
	replacePEM(t, filepath.Join(dir, "tls.pem"), "CERTIFICATE", leaf.Raw, a.root.Raw)
	return leaf
}

func replacePEM(t *testing.T, path, kind string, blocks ...[]byte) {
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	kit.Check(t, os.WriteFile(path+".new", text, 0o600))
	kit.Check(t, os.Rename(path+".new", path))
}
