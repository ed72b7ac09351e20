// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// curfew logout prints whether the provider has revoked the tokens.
func TestLogoutSaysWhatTheProviderDid(t *testing.T) {
	s := newSignInServer(t)
	host, file := tokenHome(t, s)
	for _, tc := range []struct {
		said api.LoggedOut
		want string // beside that the user is signed out
	}{
		{api.LoggedOut{Revoked: true}, ""},
		{api.LoggedOut{}, "the identity provider hasn't revoked its tokens yet; the agent will retry\n"},
		{api.LoggedOut{Irrevocable: true}, "the identity provider can't revoke its tokens, so the agent wiped them\n"},
	} {
		s.loggedOut = tc.said
		var out, errOut bytes.Buffer
		if code := run([]string{"login", host, "--accept-new", "--token-file", file}, &out, &errOut); code != 0 {
			t.Fatalf("login: %s", &errOut)
		}
		out.Reset()
		if code := run([]string{"logout"}, &out, &errOut); code != 0 || out.String() != tc.want+"You are signed out of "+host+".\n" {
			t.Errorf("logout: exit %d, %q; want %q more", code, &out, tc.want)
		}
	}
}
