// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"strings"
	"time"

	gojose "github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const assertionLifetime = 2 * time.Minute

// AssertionSigner signs client assertions (RFC 7523, section 2.2).
type AssertionSigner struct{ signer gojose.Signer }

// NewAssertionSigner takes a private key in PEM, which may come with its certificate. KeyID may be empty.
func NewAssertionSigner(data []byte, keyID string) (*AssertionSigner, error) {
	key, err := parseSigningKey(data)
	if err != nil {
		return nil, err
	}
	options := (&gojose.SignerOptions{}).WithType("JWT")
	if keyID != "" {
		options.WithHeader("kid", keyID)
	}
	if strings.Contains(string(data), "BEGIN CERTIFICATE") { // some providers find the key by its certificate
		pair, err := tls.X509KeyPair(data, data)
		if err != nil {
			return nil, err
		}
		if !fips140.Enforced() { // it forbids SHA-1
			old := sha1.Sum(pair.Certificate[0])
			options.WithHeader("x5t", base64.RawURLEncoding.EncodeToString(old[:]))
		}
		sum := sha256.Sum256(pair.Certificate[0])
		options.WithHeader("x5t#S256", base64.RawURLEncoding.EncodeToString(sum[:]))
	}
	signer, err := gojose.NewSigner(key, options)
	return &AssertionSigner{signer}, err
}

// parseSigningKey returns the first private key in PEM data, with its usual algorithm.
func parseSigningKey(data []byte) (gojose.SigningKey, error) {
	var key any
	for block, rest := pem.Decode(data); block != nil && key == nil; block, rest = pem.Decode(rest) {
		if k, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			key = k
		} else if k, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			key = k
		} else if k, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			key = k
		}
	}
	var algorithm gojose.SignatureAlgorithm
	switch k := key.(type) {
	case nil:
		return gojose.SigningKey{}, errors.New("no PEM private key found, or the key is password-protected")
	case *rsa.PrivateKey:
		if k.N.BitLen() >= minRSABits {
			algorithm = gojose.RS256
		}
	case *ecdsa.PrivateKey:
		bySize := map[int]gojose.SignatureAlgorithm{256: gojose.ES256, 384: gojose.ES384, 521: gojose.ES512}
		algorithm = bySize[k.Params().BitSize]
	case ed25519.PrivateKey:
		algorithm = gojose.EdDSA
	}
	if algorithm == "" {
		return gojose.SigningKey{}, errors.New("the key must be RSA (at least 2048 bits), ECDSA, or Ed25519")
	}
	return gojose.SigningKey{Algorithm: algorithm, Key: key}, nil
}

// Sign returns a new assertion, which is valid for two minutes.
func (a *AssertionSigner) Sign(clientID, audience string) (string, error) {
	now := time.Now()
	return jwt.Signed(a.signer).Claims(jwt.Claims{Issuer: clientID, Subject: clientID, Audience: jwt.Audience{audience},
		ID: rand.Text(), IssuedAt: jwt.NewNumericDate(now), NotBefore: jwt.NewNumericDate(now),
		Expiry: jwt.NewNumericDate(now.Add(assertionLifetime))}).Serialize()
}
