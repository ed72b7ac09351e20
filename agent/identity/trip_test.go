// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/url"
	"testing"
)

// A browser removes a segment before "..", also one that cannot be decoded.
func TestWrongEscapeDoesNotHideASignOut(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	for _, to := range []string{"/%zz/.." + pathSignOut, "/%/%2e%2e/%2ecurfew/sign-out", pathSignOut + "/%a/.."} {
		page := b.request("GET", gatewayURL+pathEnter+"?step=back&to="+url.QueryEscape(to), "")
		if next := page.Header().Get("Location"); next != "/" {
			t.Errorf("%s leads to %q", to, next)
		}
	}
}

func TestReturnPathKeepsAWrongEscapeInTheQuery(t *testing.T) {
	const page = "/find%20it?q=100%"
	if got := returnPath(page); got != page {
		t.Errorf("%s returns to %s", page, got)
	}
}
