// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// bindingPrefix begins the names of the cookies that bind sign-ins to a browser. Tabs that open together have no such
// cookie yet, and each gets one. Their names differ, so that none replaces another.
const bindingPrefix = "__Host-curfew-browser-"

// bindingAge is how long a tab can wait for the sign-in of another.
const bindingAge = time.Hour

var secretPattern = lazy.Regexp(`^[A-Za-z0-9_-]{43}$`)

// isCookieSecret reports whether text has the form of 256 random bits.
func isCookieSecret(text string) bool { return secretPattern().MatchString(text) }

// bindingCookies returns the secrets in the binding cookies of a request, sorted.
func bindingCookies(r *http.Request) (secrets []string) {
	for _, c := range r.Cookies() {
		if strings.HasPrefix(c.Name, bindingPrefix) && isCookieSecret(c.Value) {
			secrets = append(secrets, c.Value)
		}
	}
	slices.Sort(secrets)
	return secrets
}

// bindingCookie returns a secret for the browser of a request: one that it has, or a new one.
func bindingCookie(r *http.Request) string {
	if known := bindingCookies(r); len(known) > 0 {
		return known[0]
	}
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	return encoding.EncodeToString(b[:])
}

// setBindingCookie makes a browser show a secret for an hour.
func setBindingCookie(w http.ResponseWriter, secret string) {
	set(w, bindingPrefix+hashBinding(secret)[:8], secret, int(bindingAge/time.Second))
}

// hashBinding returns a text that stands for a secret in URLs.
func hashBinding(secret string) string {
	sum := sha256.Sum256([]byte("curfew binding " + secret))
	return encoding.EncodeToString(sum[:])
}

// isBound reports whether a request has the binding cookie with a Hash.
func isBound(r *http.Request, hash string) bool {
	return slices.ContainsFunc(bindingCookies(r), func(secret string) bool { return hashBinding(secret) == hash })
}
