// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A killed machine comes back with a new token, and the kill says so. A lock keeps it out, and operators too cannot
// create a session for it.
func TestLockOnAMachine(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	issuer := harness.NewIssuer(t)
	r := newRig(t, issuer.YAML())
	signIn := func() (*harness.Laptop, error) {
		m := r.NewLaptop(t)
		if res := m.TryToken(t, r.Gateway, issuer.Token(t, "deploy job", nil)); res.Code != 0 {
			return nil, fmt.Errorf("%+v", res)
		}
		return m, nil
	}
	signedIn := func() (m *harness.Laptop) {
		harness.Eventually(t, "a sign-in with a new token", func() (err error) {
			if m, err = signIn(); err != nil {
				time.Sleep(time.Second) // tokens have whole seconds, and failures are limited
			}
			return err
		})
		return m
	}
	signedIn()
	const warning = `deploy job can sign in again with a new token; to prevent this, run: curfew lock --subject "deploy job"`
	if res := r.MustCurfew(t, "kill", "--subject", "deploy job"); !strings.Contains(res.Stderr, warning) {
		t.Errorf("kill: %+v", res)
	}
	open := mustConnect(t, r.addr, signedIn().Credentials(t))
	if res := r.MustCurfew(t, "lock", "--subject", "deploy job", "--for", "7d", "--reason", "token leaked"); res.Stderr != "" {
		t.Errorf("lock: %+v", res)
	}
	mustAbort(t, open)
	r.Stop(t)
	r.Run(t)
	if _, err := signIn(); err == nil || !strings.Contains(err.Error(), "token leaked") {
		t.Errorf("a new token: %v", err)
	}
	for _, step := range []struct {
		command string
		code    int
		says    string
	}{
		{"sessions|create|--subject|deploy job|--out|" + t.TempDir(), 1, "a lock applies"},
		{"locks", 0, "token leaked"},
		{"audit|--by|ROOT@|--action|lock", 0, "token leaked"},
		{"audit|--subject|deploy job", 0, "locked you out"},
		{"lock|--group|DBA|--reason|typing error", 7, "case-sensitive"},
		{"kill|--local|--run|" + t.TempDir() + "|--subject|x", 3, "nothing was terminated"},
		{"audit|--action|lock|--subject|deploy job", 0, "token leaked"},
		{"lock|--subject|deploy jbo|--reason|typing error", 7, "Did you mean: deploy job"},
		{"lock|--subject|x", 2, "requires --reason"},
		{"kill|--subject|x|--for|1h", 2, "requires --lock"},
		{"unlock|--subject|deploy jog", 1, "did you mean: deploy job"},
		{"unlock|--subject|deploy job|--reason|rotated", 0, "Lifted lock"},
		{"audit|--action|unlock", 0, "rotated"},
	} {
		if res := r.Curfew(t, strings.Split(step.command, "|")...); res.Code != step.code ||
			!strings.Contains(res.Stdout+res.Stderr, step.says) {
			t.Errorf("%s: %+v", step.command, res)
		}
	}
	mustConnect(t, r.addr, signedIn().Credentials(t))
}
