// SPDX-License-Identifier: Apache-2.0

// Package bearer reads bearer tokens from HTTP requests (RFC 6750, section 2.1) and compares them with secrets.
package bearer

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"strings"
)

// Token returns the token of a request, and whether the request uses that scheme at all. The token is empty if the
// request has several Authorization headers.
func Token(r *http.Request) (token string, isBearer bool) {
	headers := r.Header.Values("Authorization")
	for _, header := range headers {
		scheme, rest, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			continue
		}

		if len(headers) > 1 {
			return "", true
		}
		return strings.TrimSpace(rest), true
	}
	return "", false
}

// Challenge sets the header of a response that refuses a request for its credentials (RFC 6750, section 3).
func Challenge(w http.ResponseWriter, r *http.Request) {
	challenge := `Bearer realm="curfew"`

	// The error tells a client to get a new token, so a request without one must not get it.
	if _, isBearer := Token(r); isBearer {
		challenge += `, error="invalid_token"`
	}
	w.Header().Set("WWW-Authenticate", challenge)
}

// Secrets are the hashes of the tokens that a client may use. A client has two while it changes from one to the other.
type Secrets [][sha256.Size]byte

// NewSecrets hashes tokens.
func NewSecrets(tokens []string) Secrets {
	s := make(Secrets, len(tokens))
	for i, t := range tokens {
		s[i] = sha256.Sum256([]byte(t))
	}
	return s
}

// Accept reports whether token is one of the secrets, in constant time.
func (s Secrets) Accept(token string) bool {
	sum := sha256.Sum256([]byte(token))
	found := 0
	for i := range s {
		found |= subtle.ConstantTimeCompare(s[i][:], sum[:])
	}
	return token != "" && found == 1
}
