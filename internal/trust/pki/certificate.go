// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// organization is in the subject of each certificate. Clients recognise a root of Curfew by it (agent/api).
const organization = "Curfew"

// Units of node certificates.
const (
	unitNode      = "node"
	unitAuthority = "authority"
)

// idSize is the number of bytes of the SHA-256 hash that make an ID.
const idSize = 16

// idOf returns the ID of the node with a public key, given as SubjectPublicKeyInfo.
func idOf(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:idSize])
}

// IsID reports whether a text has the form of an ID.
func IsID(text string) bool {
	raw, err := hex.DecodeString(text)
	return err == nil && len(raw) == idSize
}

func hashOf(root *x509.Certificate) string {
	sum := sha256.Sum256(root.Raw)
	return hex.EncodeToString(sum[:])
}

func newKey() (privateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return privateKey{}, fmt.Errorf("generate key: %w", err)
	}
	return privateKey{key}, nil
}

// newSerial returns the time in nanoseconds and 64 random bits, so that the numbers of one node's certificates grow.
func newSerial(now time.Time) *big.Int {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	serial := new(big.Int).Lsh(big.NewInt(now.UnixNano()), 64)
	return serial.Or(serial, new(big.Int).SetBytes(random[:]))
}

// newRoot creates a root. If it replaces another root, the certificate has the ID of that root's key, so that clients can tell
// their users.
func newRoot(now time.Time, replaces string) (certificate, privateKey, error) {
	key, err := newKey()
	if err != nil {
		return certificate{}, key, err
	}
	subject := pkix.Name{Organization: []string{organization}, CommonName: "Curfew root " + now.UTC().Format(time.DateOnly)}
	if replaces != "" {
		subject.OrganizationalUnit = []string{"replaces " + replaces}
	}
	template := &x509.Certificate{
		SerialNumber: newSerial(now), Subject: subject, NotBefore: now.Add(-backdate), NotAfter: now.Add(rootLifetime),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, MaxPathLenZero: true, BasicConstraintsValid: true,
	}
	cert, err := sign(template, template, &key.PublicKey, key)
	return cert, key, err
}

func sign(template, issuer *x509.Certificate, public any, key privateKey) (certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, public, key.PrivateKey)
	if err != nil {
		return certificate{}, fmt.Errorf("sign certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	return certificate{cert}, err
}

// signNode issues a node certificate. It is valid only for client authentication, so that no client accepts it as the
// certificate of a gateway.
func (s *state) signNode(csr *x509.CertificateRequest, unit string, now time.Time) (certificate, error) {
	return sign(&x509.Certificate{
		SerialNumber: newSerial(now),
		Subject:      pkix.Name{Organization: []string{organization}, OrganizationalUnit: []string{unit}, CommonName: csr.Subject.CommonName},
		NotBefore:    now.Add(-backdate), NotAfter: now.Add(nodeLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, s.Root.Certificate, csr.PublicKey, s.RootKey)
}

// signGateway issues a certificate for the gateway of a node.
func (s *state) signGateway(csr *x509.CertificateRequest, now time.Time) (certificate, error) {
	return sign(&x509.Certificate{
		SerialNumber: newSerial(now), Subject: pkix.Name{Organization: []string{organization}, CommonName: "Curfew gateway"},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(gatewayLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses,
	}, s.Root.Certificate, csr.PublicKey, s.RootKey)
}

// verifyNode returns the ID of the node that a chain belongs to. It does not check removals.
func verifyNode(chain []*x509.Certificate, root *x509.Certificate, now time.Time) (string, error) {
	if len(chain) == 0 {
		return "", errors.New("no certificate")
	}
	leaf := chain[0]
	unit := leaf.Subject.OrganizationalUnit
	if leaf.IsCA || len(unit) != 1 || unit[0] != unitNode && unit[0] != unitAuthority {
		return "", errors.New("not a node certificate")
	}
	pool := x509.NewCertPool()
	pool.AddCert(root)
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		return "", fmt.Errorf("certificate of node %q: %w", leaf.Subject.CommonName, err)
	}
	return idOf(leaf.RawSubjectPublicKeyInfo), nil
}

// verifyAuthority checks that a chain belongs to an authority, and ends in the root with this hash. It returns the ID of the
// authority, and the root.
func verifyAuthority(chain []*x509.Certificate, hash string, now time.Time) (id string, root *x509.Certificate, err error) {
	if id, err = VerifyMember(chain, hash, now); err != nil {
		return "", nil, err
	}
	if !slices.Contains(chain[0].Subject.OrganizationalUnit, unitAuthority) {
		err = errors.New("the node that responded is not an authority node")
	}
	return id, chain[1], err
}

// age is the time since a certificate was issued.
func age(c certificate, now time.Time) time.Duration { return now.Sub(c.NotBefore.Add(backdate)) }
