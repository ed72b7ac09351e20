// SPDX-License-Identifier: Apache-2.0

// Package authority implements the service CA for a service with accounts: its file format, and the certificates that
// it signs for databases and SSH. It does no I/O and doesn't decide who gets a certificate.
package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
)

const (
	// Life is how long a certificate is valid after it was signed.
	Life = 2 * time.Minute
	// backdating is how long it is valid before, because the clock of a server can be behind.
	backdating = 5 * time.Minute
	// Name is the common name of each authority. MySQL's accounts name it, so it must outlast a rotation.
	Name = "curfew"
)

// Authority has a private key. It is safe for concurrent use.
type Authority struct {
	key         *ecdsa.PrivateKey
	certificate *x509.Certificate
	ssh         ssh.Signer
}

// Create returns the contents of the file of a new authority: a P-256 key and its certificate, in PEM.
func Create() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	own := template(time.Now().Add(-24 * time.Hour))
	certificate, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return append(encodePEM("PRIVATE KEY", private), encodePEM("CERTIFICATE", certificate)...), nil
}

func template(from time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: Name},
		NotBefore: from,
		NotAfter:  time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // no end: RFC 5280, section 4.1.2.5
		KeyUsage:  x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
	}
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Parse reads a file from Create.
func Parse(file []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(file, file)
	if err != nil {
		return nil, errors.New("it must contain a private key and its certificate")
	}
	key, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok || !pair.Leaf.IsCA || pair.Leaf.Subject.String() != "CN="+Name {
		return nil, errors.New("it wasn't created by Curfew")
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		return nil, err
	}
	return &Authority{key, pair.Leaf, signer}, nil
}

// Certificate returns what a database must trust, in PEM.
func (a *Authority) Certificate() string { return string(encodePEM("CERTIFICATE", a.certificate.Raw)) }

// SSHKey returns what sshd must trust, as a line for TrustedUserCAKeys.
func (a *Authority) SSHKey() string { return string(ssh.MarshalAuthorizedKey(a.ssh.PublicKey())) }

// Fingerprint tells authorities apart. It is no secret.
func (a *Authority) Fingerprint() string {
	return fmt.Sprintf("%.16x", sha256.Sum256(a.certificate.RawSubjectPublicKeyInfo))
}

// Content is what a certificate says.
type Content struct {
	Key      *ecdsa.PublicKey
	Accounts []string // at least one; X.509 takes only one
	Holder   string   // the person and the session, for the server's log; may be empty
	Serial   uint64
	Signed   time.Time
}

// SignX509 returns a client certificate in DER. Its subject is CN=account, OU=holder.
func (a *Authority) SignX509(c Content) ([]byte, error) {
	if len(c.Accounts) != 1 {
		return nil, fmt.Errorf("a certificate for %d accounts", len(c.Accounts))
	}
	subject := pkix.Name{CommonName: c.Accounts[0]}
	if c.Holder != "" {
		subject.OrganizationalUnit = []string{c.Holder}
	}
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: subject, SerialNumber: new(big.Int).SetUint64(c.Serial),
		NotBefore: c.Signed.Add(-backdating), NotAfter: c.Signed.Add(Life),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, a.certificate, c.Key, a.key)
}

// SignSSH returns a user certificate in SSH's wire format, which works only from some networks.
func (a *Authority) SignSSH(c Content, from []netip.Prefix) ([]byte, error) {
	if len(c.Accounts) == 0 || len(from) == 0 { // some servers would take that for all
		return nil, errors.New("a certificate without accounts or networks")
	}
	key, err := ssh.NewPublicKey(c.Key)
	if err != nil {
		return nil, err
	}
	var networks []string
	for _, network := range from {
		networks = append(networks, network.String())
	}
	certificate := &ssh.Certificate{
		Key: key, Serial: c.Serial, CertType: ssh.UserCert, KeyId: c.Holder, ValidPrincipals: c.Accounts,
		ValidAfter: uint64(c.Signed.Add(-backdating).Unix()), ValidBefore: uint64(c.Signed.Add(Life).Unix()),
		CriticalOptions: map[string]string{"source-address": strings.Join(networks, ",")},
		Extensions: map[string]string{ // as ssh-keygen gives them; sshd's own settings can forbid each
			"permit-pty": "", "permit-port-forwarding": "", "permit-agent-forwarding": "",
			"permit-X11-forwarding": "", "permit-user-rc": "",
		},
	}
	if err := certificate.SignCert(rand.Reader, a.ssh); err != nil {
		return nil, err
	}
	return certificate.Marshal(), nil
}
