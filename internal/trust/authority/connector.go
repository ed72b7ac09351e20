// SPDX-License-Identifier: Apache-2.0

package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"math/big"

	"golang.org/x/crypto/ssh"
)

// One service can lead to thousands of connectors, and a certificate for one must not open another. sshd can require a
// principal with the host's name, so all hosts trust the same key. Databases cannot, so each gets its own authority.

// Principal returns the name of an account in the SSH certificates for one connector.
func Principal(account, connector string) string { return account + "@" + connector }

// For derives the authority of one connector's database. The result depends only on a and the name.
func (a *Authority) For(connector string) (*Authority, error) {
	secret, err := a.key.Bytes()
	if err != nil {
		return nil, err
	}
	raw, err := hkdf.Key(sha256.New, secret, nil, "authority of connector "+connector, 32)
	if err != nil {
		return nil, err
	}
	raw[0] &= 0x7f // below the order of the curve
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw)
	if err != nil {
		return nil, err
	}
	own := template(a.certificate.NotBefore)
	serial := sha256.Sum256([]byte(a.Fingerprint() + connector))
	own.SerialNumber = new(big.Int).SetBytes(serial[:16])
	der, err := x509.CreateCertificate(nil, own, own, key.Public(), key) // nil: the signature is that of RFC 6979
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	signer, err := ssh.NewSignerFromKey(key)
	return &Authority{key, certificate, signer}, err
}
