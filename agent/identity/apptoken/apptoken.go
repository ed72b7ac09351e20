// SPDX-License-Identifier: Apache-2.0

// Package apptoken identifies users to web applications with a signed token (RFC 7519), and publishes the keys for
// verifying it. An application that's also reachable without Curfew should trust only the token.
package apptoken

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// Lifetime is how long a token is valid, if its session does not end before. Each request gets one that is valid for most of that.
	Lifetime = 5 * time.Minute
	// others are asked for their keys at most this often.
	askInterval = 10 * time.Second
	// keepKeys is how long the key of a node that no longer answers is published.
	keepKeys = 2 * Lifetime
)

// Issuer signs tokens. Its key is new in each process, and never leaves it. It is safe for concurrent use.
type Issuer struct {
	url    string
	now    func() time.Time
	signer jose.Signer
	public jose.JSONWebKey

	mu     sync.Mutex
	asked  time.Time
	others map[string]otherKey // of the other nodes, by their key ID
}

type otherKey struct {
	key  jose.JSONWebKey
	node string
	seen time.Time
}

// New returns an Issuer. Its URL is in the tokens (iss).
func New(url string, now func() time.Time) (*Issuer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate application key: %w", err)
	}
	point, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("generate application key: %w", err)
	}
	hash := sha256.Sum256(point)
	i := &Issuer{url: url, now: now, others: map[string]otherKey{}}
	i.public = jose.JSONWebKey{Key: &key.PublicKey, KeyID: base64.RawURLEncoding.EncodeToString(hash[:12]), Algorithm: string(jose.ES256), Use: "sig"}
	i.signer, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: i.public.KeyID}}, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		return nil, fmt.Errorf("create application signer: %w", err)
	}
	return i, nil
}

// claims are those of OpenID Connect Core 1.0, section 5.1, as far as Curfew knows them. Two providers can have the same subject.
type claims struct {
	jwt.Claims
	Provider  string   `json:"idp"`
	SessionID string   `json:"sid"`
	Email     string   `json:"email,omitempty"`
	Name      string   `json:"name,omitempty"`
	Groups    []string `json:"groups,omitempty"`
	// GroupsOmitted is the number of the user's groups, if they do not fit into the token.
	GroupsOmitted int `json:"groups_omitted,omitempty"`
}

// Token returns a token about the user of a session for the application with a URL. A token that would be longer than
// size bytes has no groups, and says so.
func (i *Issuer) Token(s *session.Session, application string, size int) (string, error) {
	now := i.now()
	expiry := now.Add(Lifetime)
	if s.Deadline.Before(expiry) {
		expiry = s.Deadline
	}
	c := claims{
		Issuer: i.url, Subject: s.Identity.Subject, Audience: jwt.Audience{application}, IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(expiry),
		Provider: s.Identity.Issuer, SessionID: s.ID.String(), Email: s.Identity.Verified().Email,
		Name: s.Identity.Name, Groups: s.Identity.Groups,
	}
	token, err := jwt.Signed(i.signer).Claims(c).Serialize()
	if err == nil && len(token) > size && len(c.Groups) > 0 {
		c.Groups, c.GroupsOmitted = nil, len(c.Groups)
		token, err = jwt.Signed(i.signer).Claims(c).Serialize()
	}
	if err != nil {
		return "", fmt.Errorf("sign the token for %s: %w", application, err)
	}
	return token, nil
}

// PublicKey returns the public key in JSON, for other nodes of the cluster.
func (i *Issuer) PublicKey() ([]byte, error) { return i.public.MarshalJSON() }

// Keys returns a handler for the JWK Set of all nodes (RFC 7517). Ask returns the public keys of the other nodes that answer, by node.
// Removed reports whether a node was removed from the cluster: then nobody may trust its tokens.
func (i *Issuer) Keys(ask func() map[string][]byte, removed func(node string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/jwk-set+json")
		w.Header().Set("Cache-Control", "max-age=60")
		_ = json.NewEncoder(w).Encode(i.keySet(ask, removed)) // the client may be gone
	})
}

func (i *Issuer) keySet(ask func() map[string][]byte, removed func(node string) bool) jose.JSONWebKeySet {
	if now := i.now(); i.askNow(now) {
		i.learn(ask(), removed, now)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.public}}
	for _, k := range i.others {
		set.Keys = append(set.Keys, k.key)
	}
	return set
}

// askNow reports whether it is time to ask the other nodes. Requests that come meanwhile get the keys that are known.
func (i *Issuer) askNow(now time.Time) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now.Sub(i.asked) < askInterval {
		return false
	}
	i.asked = now
	return true
}

func (i *Issuer) learn(answers map[string][]byte, removed func(node string) bool, now time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for node, a := range answers {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(a) == nil && k.Valid() && k.IsPublic() && k.KeyID != i.public.KeyID {
			i.others[k.KeyID] = otherKey{k, node, now}
		}
	}
	for id, k := range i.others {
		if now.Sub(k.seen) > keepKeys || removed(k.node) {
			delete(i.others, id)
		}
	}
}

// EarlierKey is the public key of an earlier process of this node, whose tokens can still be valid.
type EarlierKey struct {
	JSON    []byte
	Retired time.Time
}

// Retire returns the keys that the process after an upgrade must publish for a while.
func (i *Issuer) Retire() (list []EarlierKey) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, k := range append(slices.Collect(maps.Values(i.others)), otherKey{key: i.public, seen: i.now()}) {
		if encoded, err := k.key.MarshalJSON(); err == nil && k.node == "" && i.now().Sub(k.seen) <= keepKeys {
			list = append(list, EarlierKey{encoded, k.seen})
		}
	}
	return list
}

// Publish publishes the result of another Issuer's Retire, until its tokens have expired.
func (i *Issuer) Publish(earlier []EarlierKey) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, e := range earlier {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(e.JSON) == nil && k.Valid() && k.IsPublic() && !e.Retired.After(i.now()) {
			i.others[k.KeyID] = otherKey{key: k, seen: e.Retired}
		}
	}
}
