// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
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
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	gojose "github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/curfew-proxy/curfew/agent/identity/openid/profile"
)

// Values of Config.ClientAuth (OpenID Connect Core 1.0, section 9).
const (
	AuthSecretBasic = "client_secret_basic"
	AuthSecretPost  = "client_secret_post"
	AuthPrivateKey  = "private_key_jwt"
	AuthNone        = "none"
)

const (
	assertionType     = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
	assertionLifetime = 2 * time.Minute
	minRSABits        = 2048
)

// CheckClientAuth returns an error if a value of Config.ClientAuth does not fit the client's credentials.
func CheckClientAuth(method string, hasSecret, hasKey bool) error {
	switch {
	case !slices.Contains([]string{"", AuthSecretBasic, AuthSecretPost, AuthPrivateKey, AuthNone}, method):
		return fmt.Errorf("%q is not a known method", method)
	case hasSecret && hasKey:
		return errors.New("a client has either client_secret_file or client_key_file")
	case (method == AuthSecretBasic || method == AuthSecretPost) && !hasSecret:
		return errors.New(method + " needs client_secret_file")
	case method == AuthPrivateKey && !hasKey:
		return errors.New(method + " needs client_key_file")
	case method == AuthNone && (hasSecret || hasKey):
		return errors.New("a client with the method none has no secret and no key")
	}
	return nil
}

// clientAuth returns how the agent authenticates. It does not try several ways: a wrong one can use up a code.
func (s *state) clientAuth() string {
	supported := s.document.AuthMethods
	switch {
	case s.signer != nil:
		return AuthPrivateKey
	case s.cfg.ClientSecret == "":
		return AuthNone
	case len(supported) == 0 || slices.Contains(supported, AuthSecretBasic):
		return cmp.Or(s.cfg.ClientAuth, s.profile.ClientAuth, AuthSecretBasic)
	}
	return cmp.Or(s.cfg.ClientAuth, AuthSecretPost)
}

// authenticate adds the client's credentials to the header or the form of a request (RFC 6749, section 2.3).
func (s *state) authenticate(endpoint string, header http.Header, form url.Values) error {
	switch s.clientAuth() {
	case AuthSecretBasic: // with both values encoded first
		pair := url.QueryEscape(s.cfg.ClientID) + ":" + url.QueryEscape(s.cfg.ClientSecret)
		header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(pair)))
		return nil
	case AuthSecretPost:
		form.Set("client_secret", s.cfg.ClientSecret)
	case AuthPrivateKey:
		audience := map[profile.Audience]string{profile.TokenEndpoint: s.document.Token,
			profile.CalledEndpoint: endpoint, profile.IssuerURL: s.cfg.Issuer}[s.profile.Audience]
		assertion, err := s.signer.sign(s.cfg.ClientID, audience)
		if err != nil {
			return fmt.Errorf("sign client assertion: %w", err)
		}
		form.Set("client_assertion_type", assertionType)
		form.Set("client_assertion", assertion)
		if s.profile.OnlyAssertion {
			form.Del("client_id")
			return nil
		}
	}
	form.Set("client_id", s.cfg.ClientID)
	return nil
}

// assertionSigner signs client assertions (RFC 7523, section 2.2).
type assertionSigner struct{ signer gojose.Signer }

// CheckClientKey returns an error if data cannot be Config.ClientKey.
func CheckClientKey(data []byte) error {
	_, err := newAssertionSigner(data, "")
	return err
}

func newAssertionSigner(data []byte, keyID string) (*assertionSigner, error) {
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
	return &assertionSigner{signer}, err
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
		return gojose.SigningKey{}, errors.New("there is no private key in PEM, or it has a password")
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
		return gojose.SigningKey{}, errors.New("the key must be RSA of at least 2048 bits, ECDSA or Ed25519")
	}
	return gojose.SigningKey{Algorithm: algorithm, Key: key}, nil
}

func (a *assertionSigner) sign(clientID, audience string) (string, error) {
	now := time.Now()
	return jwt.Signed(a.signer).Claims(jwt.Claims{Issuer: clientID, Subject: clientID, Audience: jwt.Audience{audience},
		ID: rand.Text(), IssuedAt: jwt.NewNumericDate(now), NotBefore: jwt.NewNumericDate(now),
		Expiry: jwt.NewNumericDate(now.Add(assertionLifetime))}).Serialize()
}
