// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestUserCannotAddToAnImpersonation(t *testing.T) {
	type headers = map[string]string
	const refused = "403 curfew: this service gets your identity from Curfew"
	user := headers{"Impersonate-User": "subject"}

	for name, tc := range map[string]struct {
		service    headers
		sent, want string
	}{
		"nothing":            {user, "Impersonated", "200 [alice] []"},
		"a group":            {user, "Impersonate-Group", refused},
		"a user":             {user, "Impersonate-User", refused},
		"an extra":           {user, "Impersonate-Extra-Scopes", refused},
		"other spellings":    {headers{"impersonate-group": "groups"}, "IMPERSONATE_UID", refused},
		"a header to remove": {headers{"Impersonate-User": "subject", "Impersonate-Uid": "remove"}, "Impersonate-Uid", refused},
		"a header to keep": {headers{"Impersonate-User": "subject", "Impersonate-Group": "keep"}, "Impersonate-Group",
			"200 [alice] [mine]"},
		"no address": {headers{"Impersonate-User": "email"}, "Accept", "403 curfew: this service identifies users by"},
		"no groups": {headers{"Impersonate-User": "subject", "Impersonate-Group": "groups"}, "Accept",
			"200 [alice] []"},
		"another service":        {headers{"X-Login": "subject"}, "Impersonate-Group", "200 [] [mine]"},
		"a service that removes": {headers{"Impersonate-User": "remove"}, "Impersonate-Group", "200 [] [mine]"},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
				fmt.Fprint(w, req.Header["Impersonate-User"], req.Header["Impersonate-Group"])
			}, func(c *Config) { c.Services[0].Application.Headers = tc.service })

			c, err := tls.Dial("tcp", r.addrs["app"], &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"})
			request := "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n" + tc.sent + ": mine\r\n\r\n"
			if got := text(t, ask(t, c, err, request)); !strings.HasPrefix(got, tc.want) {
				t.Errorf("%s, want %s", got, tc.want)
			}
		})
	}
}
