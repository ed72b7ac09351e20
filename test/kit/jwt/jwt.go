// SPDX-License-Identifier: Apache-2.0

// Package jwt creates signed tokens for tests, valid and invalid ones. It uses only the standard library, so it shares no faults with the
// tested code.
package jwt

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math/big"
	"net/http"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Key is a signing key of an issuer.
type Key struct {
	ID      string // the header kid
	Alg     string // the header alg: ES256 or RS256
	private crypto.Signer
	public  map[string]any // the members of its JWK that depend on the type of key
}

// NewKey returns a new key for ES256.
func NewKey(t testing.TB, id string) *Key {
	t.Helper()
	private := kit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	point, err := private.PublicKey.Bytes() // the byte 4 and two coordinates of 32 bytes
	kit.Check(t, err)
	return &Key{id, "ES256", private, map[string]any{"kty": "EC", "crv": "P-256", "x": Encode(point[1:33]), "y": Encode(point[33:])}}
}

// NewRSAKey returns a new key for RS256. This takes a tenth of a second.
func NewRSAKey(t testing.TB, id string) *Key {
	t.Helper()
	private := kit.Must(rsa.GenerateKey(rand.Reader, 2048))(t)
	return &Key{id, "RS256", private, map[string]any{"kty": "RSA", "n": Encode(private.N.Bytes()), "e": Encode(big.NewInt(int64(private.E)).Bytes())}}
}

// Header returns the usual header of a token that the key signs.
func (k *Key) Header() map[string]any { return map[string]any{"alg": k.Alg, "kid": k.ID} }

// Sign signs a payload with the key. The header can claim another algorithm or key.
func (k *Key) Sign(t testing.TB, header map[string]any, payload string) string {
	t.Helper()
	input := unsigned(t, header, payload)
	sum := sha256.Sum256([]byte(input))
	if private, ok := k.private.(*ecdsa.PrivateKey); ok {
		r, s, err := ecdsa.Sign(rand.Reader, private, sum[:])
		kit.Check(t, err)
		return input + "." + Encode(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
	}
	sig := kit.Must(k.private.Sign(nil, sum[:], crypto.SHA256))(t)
	return input + "." + Encode(sig)
}

// SignHMAC signs a payload with a shared secret, for HS256. An attacker can use the issuer's public keys as the secret.
func SignHMAC(t testing.TB, secret []byte, header map[string]any, payload string) string {
	t.Helper()
	input := unsigned(t, header, payload)
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(input)) // never fails
	return input + "." + Encode(mac.Sum(nil))
}

func unsigned(t testing.TB, header map[string]any, payload string) string {
	t.Helper()
	head := kit.Must(json.Marshal(header))(t)
	return Encode(head) + "." + Encode([]byte(payload))
}

// Encode returns base64url without padding (RFC 7515, section 2).
func Encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// Set returns the public keys as a JWK Set (RFC 7517).
func Set(keys ...*Key) []byte {
	list := make([]any, len(keys))
	for i, k := range keys {
		jwk := map[string]any{"use": "sig", "alg": k.Alg, "kid": k.ID}
		maps.Copy(jwk, k.public)
		list[i] = jwk
	}
	b, _ := json.Marshal(map[string]any{"keys": list}) // strings always encode
	return b
}

// Serve returns a handler that answers with Set.
func Serve(keys ...*Key) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(Set(keys...)) // the client may be gone
	}
}
