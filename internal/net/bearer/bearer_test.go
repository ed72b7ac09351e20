// SPDX-License-Identifier: Apache-2.0

package bearer

import (
	"net/http"
	"testing"
)

func TestSecrets(t *testing.T) {
	s := NewSecrets([]string{"old", "new", "new"})
	for token, want := range map[string]bool{"old": true, "new": true, "": false, "ol": false, "oldd": false, "New": false} {
		if s.Accept(token) != want {
			t.Errorf("%q: %v", token, !want)
		}
	}
	if NewSecrets(nil).Accept("") || NewSecrets([]string{""}).Accept("") {
		t.Error("an empty token is accepted")
	}
}

func TestToken(t *testing.T) {
	for _, tc := range []struct {
		headers  []string
		token    string
		isBearer bool
	}{
		{nil, "", false},
		{[]string{"Basic YTpi"}, "", false},
		{[]string{"Bearer abc"}, "abc", true},
		{[]string{"bearer  abc"}, "abc", true},
		{[]string{"Bearer"}, "", true},
		{[]string{"Basic YTpi", "Bearer abc"}, "", true},
	} {
		token, isBearer := Token(&http.Request{Header: http.Header{"Authorization": tc.headers}})
		if token != tc.token || isBearer != tc.isBearer {
			t.Errorf("%q: %q, %v", tc.headers, token, isBearer)
		}
	}
}
