// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"regexp"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// query has statements with the same output at each run.
type query struct {
	name       string
	statements []string
	direct     string // pattern of the output without Curfew, so that two equal failures do not pass
}

func testSameAnswers(t *testing.T, f *fixture) {
	want, wantCode := make([]string, len(f.queries)), make([]int, len(f.queries))
	for i, q := range f.queries {
		if want[i], wantCode[i] = f.directClient().run(t, q.statements...); !regexp.MustCompile(q.direct).MatchString(want[i]) {
			t.Fatalf("%s without Curfew: %.300q", q.name, want[i])
		}
	}
	wantDenial := denial(t, f.directClient())
	inEachCell(func(t *testing.T, c *client) {
		f.coolCache(t)
		for i, q := range f.queries {
			if got, code := c.run(t, q.statements...); got != want[i] || code != wantCode[i] {
				t.Errorf("%s: exit code %d, %d bytes: %.300q\nwithout Curfew: exit code %d, %d bytes: %.300q",
					q.name, code, len(got), got, wantCode[i], len(want[i]), want[i])
			}
		}
		if got := denial(t, c); got != wantDenial {
			t.Errorf("wrong password: %q, without Curfew %q", got, wantDenial)
		}
	})(t, f)
}

// denial returns the server's error for a wrong password. The rest of the output has addresses, which differ.
func denial(t *testing.T, c *client) string {
	t.Helper()
	return c.as(peers.Account{User: c.account.User, Password: "wrong"}).open(t, c.written).waitFor(t, c.denied+`\n`)[0]
}
