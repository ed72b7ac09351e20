// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Key is a client key with the self-signed certificate that TLS needs. The agent ignores the name and the dates in the certificate.
type Key struct {
	private *ecdsa.PrivateKey
	cert    *x509.Certificate
}

// A client's certificate is always valid, because OpenSSL and browsers check its dates, and the clock can be wrong when
// it is made.
var (
	certBegin = time.Date(1970, 1, 2, 0, 0, 0, 0, time.UTC)
	certEnd   = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // no end: RFC 5280, section 4.1.2.5
)

// NewKey returns a new P-256 key, which all TLS libraries support.
func NewKey() (*Key, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate client key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "curfew client"},
		NotBefore:    certBegin,
		NotAfter:     certEnd,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return nil, fmt.Errorf("create client certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("create client certificate: %w", err)
	}
	return &Key{private: private, cert: cert}, nil
}

// keyOf returns the Key for a certificate from a Store.
func keyOf(cert tls.Certificate) (*Key, error) {
	private, ok := cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("unknown client key type %T", cert.PrivateKey)
	}
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		return nil, fmt.Errorf("client certificate: %w", err)
	}
	return &Key{private: private, cert: leaf}, nil
}

// Certificate returns the key for crypto/tls.
func (k *Key) Certificate() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{k.cert.Raw}, PrivateKey: k.private, Leaf: k.cert}
}

// ID returns the ID of the key at the agent.
func (k *Key) ID() session.Key { return session.KeyOf(k.cert) }

// PKCS12Password is the password of PKCS12File. It is the usual one of Java, and no secret: as for all files of the key, only the user can
// read the file.
const PKCS12Password = pkcs12.DefaultPassword

// KeyData is the content of one of the files for a key.
type KeyData struct {
	Name string // such as KeyFile
	Data []byte
}

// Files returns the content of all files for the key. The first ones have the private key, and the last one is CertFile.
func (k *Key) Files() ([]KeyData, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k.private)
	if err != nil {
		return nil, fmt.Errorf("encode client key: %w", err)
	}
	// Some systems cannot read newer algorithms. They would add nothing, because everybody knows the password.
	// For the same reason, this file is exempt from GODEBUG=fips140=only.
	var p12 []byte
	fips140.WithoutEnforcement(func() { p12, err = pkcs12.LegacyDES.Encode(k.private, k.cert, nil, PKCS12Password) })
	if err != nil {
		return nil, fmt.Errorf("encode client key: %w", err)
	}
	return []KeyData{
		{PKCS8File, der},
		{PKCS12File, p12},
		{KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})},
		{CertFile, encodeCerts([]*x509.Certificate{k.cert})},
	}, nil
}
