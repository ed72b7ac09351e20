// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// No other text may stand for the session of a cookie, also after the Verifier has seen the right one.
func FuzzCookie(f *testing.F) {
	signer := signerOf(session.Key{1}, make([]byte, 32))
	gateway, wiki := signer.Value(), signer.ValueFor("wiki.test")
	for _, seed := range []string{gateway, wiki, signer.ValueFor("shop.test"), wiki[:len(wiki)-1] + "\n", wiki + "A",
		"g" + wiki[1:], "a" + gateway[1:], wiki[:120] + "AAAA" + wiki[124:], ""} {
		f.Add(seed)
	}
	var v cookieVerifier
	f.Fuzz(func(t *testing.T, value string) {
		if claim, ok := v.Verify(value, "wiki.test"); (ok && claim == signer.Claim) != (value == wiki) {
			t.Errorf("%q at the application: %v, %t", value, claim, ok)
		}
		if s := parseCookieSigner(value); (s != nil && s.Claim == signer.Claim) != (value == gateway) {
			t.Errorf("%q at the gateway: %v", value, s)
		}
	})
}
