// SPDX-License-Identifier: Apache-2.0

package selfsigned

import (
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Authority issues certificates and writes them to files.
type Authority struct {
	Certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	dir         string
}

// NewAuthority returns an authority. Its own certificate is in ca.pem, and the key in ca.key.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{dir: t.TempDir()}
	template := hostTemplate("ca")
	template.IsCA = true
	a.Certificate, a.key = issue(t, template, template, nil)
	a.write(t, "ca", encode(a.Certificate), a.key)
	return a
}

// Issue writes a certificate for a name and 127.0.0.1 to NAME.pem, followed by that of the authority. The key is in NAME.key.
func (a *Authority) Issue(t testing.TB, name string) {
	t.Helper()
	cert, key := issue(t, hostTemplate(name), a.Certificate, a.key)
	a.write(t, name, Chain(encode(cert), encode(a.Certificate)), key)
}

// File returns the path of a file.
func (a *Authority) File(name string) string { return filepath.Join(a.dir, name) }

func (a *Authority) write(t testing.TB, name string, chain []byte, key *ecdsa.PrivateKey) {
	t.Helper()
	for file, content := range map[string][]byte{name + ".pem": chain, name + ".key": encodeKey(t, key)} {
		kit.Check(t, os.WriteFile(a.File(file), content, 0o600))
	}
}

func hostTemplate(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, BasicConstraintsValid: true,
	}
}
