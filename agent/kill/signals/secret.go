// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// bearerToken is the grammar of RFC 6750, section 2.1.
var bearerToken = lazy.Regexp(`^[A-Za-z0-9._~+/-]+=*$`)

// secrets are hashes of the bearer tokens that a client may use. A client has two while it changes from one to the other.
type secrets [][sha256.Size]byte

func secretsOf(tokens []string) secrets {
	s := make(secrets, len(tokens))
	for i, t := range tokens {
		s[i] = sha256.Sum256([]byte(t))
	}
	return s
}

// accept reports whether token is one of the secrets, in constant time.
func (s secrets) accept(token string) bool {
	sum := sha256.Sum256([]byte(token))
	found := 0
	for i := range s {
		found |= subtle.ConstantTimeCompare(s[i][:], sum[:])
	}
	return token != "" && found == 1
}

// bearer returns the bearer token of a request (RFC 6750, section 2.1), or "".
func bearer(r *http.Request) string {
	values := r.Header.Values("Authorization")
	if len(values) != 1 {
		return ""
	}
	scheme, token, _ := strings.Cut(values[0], " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return token
}
