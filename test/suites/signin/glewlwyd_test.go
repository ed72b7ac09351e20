// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/glewlwyd"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Glewlwyd refuses max_age=0, but only after the password, and its auth_time is 0. With the standard profile it stands
// for such a provider that the agent does not know.
func TestGlewlwydSignsInAgain(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		setting   string
		passwords int // for each sign-in after an end
	}{"detected": {"", 1}, "unknown": {", profile: standard", 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
			callback := "https://" + gateway + "/callback/sso"
			p := glewlwyd.Start(t, "curfew", "s3cret", callback)
			p.AddUser(t, "alice")
			a := harness.Start(t, harness.Config{Gateway: gateway,
				Services: fmt.Sprintf("  - {name: echo, upstream: '%s', allow: 'true'}\n", peers.StartEcho(t)),
				Extra: fmt.Sprintf("providers:\n  - {name: sso, issuer: %q, client_id: curfew, client_secret_file: %q, "+
					"revalidate: {every: 1s}%s}\n", p.Issuer, sso.SecretFile(t, "s3cret"), c.setting)})
			browser := p.NewBrowser("alice", a.Roots(t))
			alice := sso.NewUser(t, a, "alice")
			alice.Visit = browser.Visit

			alice.MustLogin(t)
			waitRevalidations(t, a, 1)
			if r := alice.Curfew(t, "logout"); r.Code != 0 {
				t.Fatalf("logout: %+v", r)
			}

			alice.MustLogin(t)
			if r := a.MustCurfew(t, "kill", "--subject", "alice@example.com"); !strings.Contains(r.Stderr, "also locked") {
				t.Errorf("the kill doesn't lock, although the password can't be checked: %+v", r)
			}
			a.MustCurfew(t, "unlock", "--subject", "alice@example.com")

			alice.MustLogin(t)
			if browser.Passwords != 1+2*c.passwords {
				t.Errorf("%d passwords for three sign-ins", browser.Passwords)
			}
			if strings.Contains(a.Log(), "max_age invalid") != (c.passwords > 1) {
				t.Errorf("want the provider's description in the log after a refusal, and only then:\n%s", a.Log())
			}
		})
	}
}
