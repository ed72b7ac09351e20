// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/curfew-proxy/curfew/internal/session"
)

func groupsHeader(groups ...string) string {
	h := http.Header{}
	app := Application{MaxHeaderSize: 1 << 30}
	app.addIdentity(h, &session.Session{Identity: session.Identity{Groups: groups}}, "")
	return h.Get("X-Curfew-Groups")
}

func TestOddGroupsReachTheApplication(t *testing.T) {
	for name, want := range map[string]string{
		"Sales\u00a0EMEA": "Sales\u00a0EMEA", "営業\u3000一課": "営業\u3000一課", "Domain Users": "Domain Users", "100%": "100%",
		"dba\u00a0": "dba%C2%A0", "\u3000dba": "%E3%80%80dba", "\ufeffdba": "%EF%BB%BFdba", " ": "%20",
		"a\tb\r\n": "a%09b%0D%0A", "a,b": "a%2Cb", "a%2Cb": "a%252Cb",
	} {
		if got := groupsHeader(name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}

// No group vanishes, becomes two, or gets the name of another.
func FuzzGroupsHeader(f *testing.F) {
	f.Add("a b", "a\nb")
	f.Add("%,", "%%2C")
	f.Fuzz(func(t *testing.T, a, b string) {
		if a == "" || b == "" || !utf8.ValidString(a) || !utf8.ValidString(b) {
			return
		}
		header := groupsHeader(a, b)
		got := strings.Split(header, ",")
		if len(got) != 2 || !httpguts.ValidHeaderFieldValue(header) || (got[0] == got[1]) != (a == b) {
			t.Fatalf("%q", header)
		}
		if back, err := url.PathUnescape(strings.TrimSpace(got[0])); err == nil && back != a {
			t.Errorf("an application reads %q", back)
		}
	})
}
