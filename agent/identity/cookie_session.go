// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/internal/session"
)

// This file makes and checks the cookies of browsers. It knows no sessions, and keeps no secrets.
//
// A browser has one session. Its ID is the hash of a public key, and only the browser has the private key, in the
// cookie of the gateway's host. The cookie of an application's host is a signature of that host's name.
//
// The gateway's cookie is "g.", the session's key, and the seed of the private key. An application's cookie is "a.",
// the session's key, the public key, and the signature.
//
// So every node can check a cookie, and the files of a stolen node make none. An application's cookie opens no other
// host. A renewal makes a session with another ID, and so changes all cookies.

// sessionCookie is the name of the cookie that opens a session. The prefix __Host- makes browsers accept it only from this
// host, and only over TLS (RFC 6265bis, section 4.1.3.2).
const sessionCookie = "__Host-curfew-session"

const (
	gatewayPrefix     = "g."
	applicationPrefix = "a."
	keySize           = len(session.Key{})
)

var encoding = base64.RawURLEncoding.Strict()

// Claim names the session that a cookie is for.
type Claim struct {
	Key session.Key
	ID  session.ID
}

// cookieSigner is the content of a gateway's cookie.
type cookieSigner struct {
	Claim
	private ed25519.PrivateKey
}

// newCookieSigner returns the cookie for a new session with a key. The session must get the ID of the result.
func newCookieSigner(key session.Key) *cookieSigner {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	return signerOf(key, seed)
}

// parseCookieSigner returns nil if value is not the cookie of a gateway.
func parseCookieSigner(value string) *cookieSigner {
	b := decode(value, gatewayPrefix, keySize+ed25519.SeedSize)
	if b == nil {
		return nil
	}
	return signerOf(session.Key(b), b[keySize:])
}

func signerOf(key session.Key, seed []byte) *cookieSigner {
	s := &cookieSigner{private: ed25519.NewKeyFromSeed(seed)}
	s.Claim = Claim{key, idOf(s.public())}
	return s
}

func (s *cookieSigner) public() ed25519.PublicKey { return s.private.Public().(ed25519.PublicKey) }

// Value returns the value of the gateway's cookie.
func (s *cookieSigner) Value() string {
	return gatewayPrefix + encoding.EncodeToString(slices.Concat(s.Key[:], s.private.Seed()))
}

// ValueFor returns the value of the cookie for an application's host name.
func (s *cookieSigner) ValueFor(host string) string {
	signature := ed25519.Sign(s.private, message(host))
	return applicationPrefix + encoding.EncodeToString(slices.Concat(s.Key[:], s.public(), signature))
}

func message(host string) []byte { return []byte("curfew application cookie " + host) }

func idOf(public ed25519.PublicKey) session.ID {
	sum := sha256.Sum256(slices.Concat([]byte("curfew session id "), public))
	return session.ID(sum[:])
}

// decode returns nil unless value has a prefix, and then size bytes.
func decode(value, prefix string, size int) []byte {
	text, ok := strings.CutPrefix(value, prefix)
	if !ok || len(text) != encoding.EncodedLen(size) {
		return nil
	}
	b, err := encoding.DecodeString(text)
	if err != nil || len(b) != size {
		return nil
	}
	return b
}

// maxVerified is how many cookies a Verifier remembers.
const maxVerified = 16384

// cookieVerifier checks the cookies of applications. It remembers the good ones, because a signature takes longer than the
// rest of a request. The zero value is ready. It is safe for concurrent use.
type cookieVerifier struct {
	mu   sync.RWMutex
	good map[[sha256.Size]byte]Claim // by hash, so that memory has no cookies
}

// Verify returns false if value is not a cookie for an application's host name. Anybody can make a valid cookie for a
// session that does not exist.
func (v *cookieVerifier) Verify(value, host string) (Claim, bool) {
	hash := sha256.Sum256([]byte(host + " " + value))
	v.mu.RLock()
	claim, ok := v.good[hash]
	v.mu.RUnlock()
	if ok {
		return claim, true
	}
	b := decode(value, applicationPrefix, keySize+ed25519.PublicKeySize+ed25519.SignatureSize)
	if b == nil {
		return Claim{}, false
	}
	public, signature := b[keySize:keySize+ed25519.PublicKeySize], b[keySize+ed25519.PublicKeySize:]
	if !ed25519.Verify(public, message(host), signature) {
		return Claim{}, false
	}
	claim = Claim{session.Key(b), idOf(public)}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.good == nil || len(v.good) >= maxVerified {
		v.good = map[[sha256.Size]byte]Claim{}
	}
	v.good[hash] = claim
	return claim, true
}

// sessionCookieOf returns the value of the session cookie of a request, or "".
func sessionCookieOf(r *http.Request) string {
	c, err := r.Cookie(sessionCookie)
	if err != nil {
		return ""
	}
	return c.Value
}

// setSessionCookie sets the session cookie. An empty value deletes it.
func setSessionCookie(w http.ResponseWriter, value string) {
	if value == "" {
		set(w, sessionCookie, "", -1)
		return
	}
	set(w, sessionCookie, value, 0)
}

// set uses SameSite=Lax, because the provider's redirect to the callback comes from another site.
func set(w http.ResponseWriter, name, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: "/", Secure: true, HttpOnly: true,
		SameSite: http.SameSiteLaxMode, MaxAge: maxAge})
}
