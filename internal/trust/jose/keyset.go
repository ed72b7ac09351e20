// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"context"
	"crypto/fips140"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	gojose "github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	keyMaxAge        = time.Hour        // how long a key is still accepted after its issuer has removed it
	keyFetchInterval = 10 * time.Second // after a burst
	keyFetchBurst    = 5
	maxKeys          = 100
	maxWaiting       = 1024 // tokens of one issuer that wait for keys
	minRSABits       = 2048 // RFC 7518, section 3.3
)

var (
	// ErrNoKeys means that a token could not be checked, because the keys of its issuer are not available.
	ErrNoKeys = errors.New("signing keys")
	// ErrTooManyFetches comes with ErrNoKeys if the keys were fetched too often. They can be fetched again within seconds.
	ErrTooManyFetches = errors.New("were just fetched and can't be fetched again yet")
	// ErrSignature means that no key of the issuer made the signature.
	ErrSignature = errors.New("the signature doesn't match any of the issuer's keys")
)

// KeySet holds the signing keys of an issuer. It is safe for concurrent use.
//
// The key set of go-oidc fetches the keys again for each token that does not verify, never forgets removed keys, and puts the issuer's
// answer into its errors. A KeySet limits how often it fetches, and forgets keys after an hour.
type KeySet struct {
	url     string
	locate  func(context.Context) (string, error) // nil: the keys never change
	client  *http.Client
	now     func() time.Time
	limiter *rate.Limiter
	flight  singleflight.Group
	waiting atomic.Int64 // callers of fetch that wait for the limiter

	mu      sync.Mutex // guards the fields below
	keys    []gojose.JSONWebKey
	fetched time.Time
}

// NewKeySet returns the keys at a URL (RFC 7517). They are fetched through client when the first token is verified. Now returns the wall
// clock.
func NewKeySet(url string, client *http.Client, now func() time.Time) *KeySet {
	return NewLocatedKeySet(url, func(context.Context) (string, error) { return url, nil }, client, now)
}

// NewIssuerKeySet returns the keys that an issuer names in its discovery document (OpenID Connect Discovery 1.0, section 4). It reads the
// document again before each fetch.
func NewIssuerKeySet(issuer string, client *http.Client, now func() time.Time) *KeySet {
	return NewLocatedKeySet(issuer, func(ctx context.Context) (string, error) { return discoverKeys(ctx, client, issuer) }, client, now)
}

// NewLocatedKeySet returns the keys at the URL that locate returns. It calls locate before each fetch. URL returns name.
func NewLocatedKeySet(name string, locate func(context.Context) (string, error), client *http.Client, now func() time.Time) *KeySet {
	return &KeySet{url: name, locate: locate, client: client, now: now, limiter: rate.NewLimiter(rate.Every(keyFetchInterval), keyFetchBurst)}
}

// NewFixedKeySet returns the keys in a JWK Set. It returns an error if the set has no usable key.
func NewFixedKeySet(jwks []byte) (*KeySet, error) {
	keys, err := parseKeys(jwks)
	if err != nil {
		return nil, err
	}
	return &KeySet{keys: keys}, nil
}

// URL returns the first argument of the function that created s.
func (s *KeySet) URL() string { return s.url }

// VerifySignature returns the payload of a token that a key of the set has signed. It implements oidc.KeySet. The error wraps ErrNoKeys,
// is ErrSignature, or says that the token is malformed.
func (s *KeySet) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	return s.verify(ctx, token, false)
}

// verify is VerifySignature. See Verifier.WaitForKeys for wait.
func (s *KeySet) verify(ctx context.Context, token string, wait bool) ([]byte, error) {
	if fips140.Enforced() {
		if _, err := header(token); err != nil {
			return nil, fmt.Errorf("malformed token: %w", err)
		}
	}
	jws, err := gojose.ParseSignedCompact(token, asymmetric)
	if err != nil {
		return nil, fmt.Errorf("malformed token: %w", err)
	}
	known := s.known()
	if payload, ok := verifyWith(known, jws); ok {
		return payload, nil
	}
	if s.locate == nil {
		return nil, ErrSignature
	}
	keys, err := s.fetch(ctx, wait, known == nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoKeys, err)
	}
	if payload, ok := verifyWith(keys, jws); ok {
		return payload, nil
	}
	return nil, ErrSignature
}

// verifyWith tries the keys that match the header of a token.
func verifyWith(keys []gojose.JSONWebKey, jws *gojose.JSONWebSignature) ([]byte, bool) {
	header := jws.Signatures[0].Header // ParseSignedCompact accepts exactly one
	for _, key := range keys {
		if header.KeyID != "" && header.KeyID != key.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		if payload, err := jws.Verify(key); err == nil {
			return payload, true
		}
	}
	return nil, false
}

// known returns the keys that were fetched before, unless that is too long ago.
func (s *KeySet) known() []gojose.JSONWebKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locate != nil && s.now().Sub(s.fetched) >= keyMaxAge {
		return nil
	}
	return s.keys
}

// fetch fetches the keys again. Identical calls at the same time share one answer.
func (s *KeySet) fetch(ctx context.Context, wait, hadNone bool) ([]gojose.JSONWebKey, error) {
	if wait {
		defer s.waiting.Add(-1)
		if s.waiting.Add(1) > maxWaiting {
			return nil, ErrTooManyFetches
		}
	}
	answer := s.flight.DoChan(strconv.FormatBool(wait), func() (any, error) {
		if keys := s.known(); hadNone && keys != nil { // another call has just fetched them
			return keys, nil
		}

		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keyFetchInterval+2*Timeout) // others wait for the answer, too
		defer cancel()
		if !wait && !s.limiter.Allow() || wait && s.limiter.Wait(ctx) != nil {
			return nil, ErrTooManyFetches
		}
		return s.load(ctx)
	})
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case r := <-answer:
		keys, _ := r.Val.([]gojose.JSONWebKey)
		return keys, r.Err
	}
}

func (s *KeySet) load(ctx context.Context) ([]gojose.JSONWebKey, error) {
	url, err := s.locate(ctx)
	if err != nil {
		return nil, err
	}
	body, err := get(ctx, s.client, url)
	if err != nil {
		return nil, err
	}
	keys, err := parseKeys(body)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys, s.fetched = keys, s.now()
	return keys, nil
}

// parseKeys returns the public signing keys of a JWK Set (RFC 7517). It skips unknown types of keys (section 5), weak keys, and keys for
// other purposes.
func parseKeys(jwks []byte) ([]gojose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if json.Unmarshal(jwks, &set) != nil {
		return nil, errors.New("are not a JWK Set")
	}
	if len(set.Keys) > maxKeys {
		return nil, fmt.Errorf("exceed the limit of %d", maxKeys)
	}
	var keys []gojose.JSONWebKey
	for _, raw := range set.Keys {
		var key gojose.JSONWebKey
		if key.UnmarshalJSON(withoutCertificates(raw)) == nil && usable(key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("are all unusable or missing from the JWK Set")
	}
	return keys, nil
}

// withoutCertificates removes x5c from a key under GODEBUG=fips140=only, because go-jose would panic in the SHA-1 of its
// thumbprint. The key's own fields are enough to verify a token.
func withoutCertificates(key json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	if !fips140.Enforced() || json.Unmarshal(key, &fields) != nil {
		return key
	}

	delete(fields, "x5c")
	key, _ = json.Marshal(fields) // they were valid a moment ago
	return key
}

func usable(key gojose.JSONWebKey) bool {
	if public, ok := key.Key.(*rsa.PublicKey); ok && public.N.BitLen() < minRSABits {
		return false
	}
	return key.IsPublic() && key.Valid() && (key.Use == "" || key.Use == "sig") &&
		(key.Algorithm == "" || slices.Contains(asymmetric, gojose.SignatureAlgorithm(key.Algorithm)))
}
