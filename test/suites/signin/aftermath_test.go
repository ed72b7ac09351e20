// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A session that an administrator has created outlives the administrator's own. Her kill says how to end it.
func TestKillNamesCreatedSessions(t *testing.T) {
	t.Parallel()
	agent := sso.Deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "",
		"admins: [{allow: 'true', roles: [sessions]}]\n").Agent
	carol := sso.SignedIn(t, agent, "carol")
	if r := carol.Curfew(t, "sessions", "create", "--agent", agent.Gateway, "--subject", "backup",
		"--out", filepath.Join(carol.Home, "backup")); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	agent.Stop(t)
	agent.Run(t)
	if r := agent.Curfew(t, "kill", "--subject", "Carol C."); r.Code != 1 ||
		!strings.Contains(r.Stderr, "did you mean: carol@example.com") {
		t.Errorf("kill by the full name: %+v", r)
	}
	r := agent.Curfew(t, "kill", "--subject", "CAROL@example.com")
	command := regexp.MustCompile(`created a session for backup, which is still live; to terminate it, run: curfew (kill \w+)`).FindStringSubmatch(r.Stderr)
	if r.Code != 3 || command == nil {
		t.Fatalf("%+v", r)
	}
	agent.MustCurfew(t, strings.Fields(command[1])...)
	agent.MustCurfew(t, "kill", "--subject", "carol")
	if list, err := agent.Control.Sessions(t.Context(), "", false); err != nil || len(list) != 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

// A backup from before a kill has lost that the user must authenticate again. So everybody must.
func TestARestoreAsksForThePassword(t *testing.T) {
	t.Parallel()
	agent := sso.Deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "", "").Agent
	alice := sso.SignedIn(t, agent, "alice")
	alice.KeepBrowser()
	restore(t, agent)
	alice.MustLogin(t)
	if alice.Browser.Passwords != 2 {
		t.Errorf("%d passwords", alice.Browser.Passwords)
	}
}

// After a restore, the agent revokes the tokens of the deleted sessions. This provider would then also delete the grant
// of the user's next sign-in.
func TestLateRevocationSparesASignInUnderWay(t *testing.T) {
	t.Parallel()
	agent := sso.Deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "", "").Agent
	alice := sso.SignedIn(t, agent, "alice")
	restore(t, agent)
	steps := 0 // send the password, get the consent page, send the consent
	alice.Visit = func(t testing.TB, link string) {
		page, err := alice.Browser.Walk(t.Context(), link, func(to *url.URL) bool {
			if alice.Browser.Passwords < 2 || !strings.HasPrefix(to.Path, "/interaction/") {
				return false
			}
			steps++
			if steps == 3 {
				time.Sleep(3 * time.Second) // she reads the consent page; the revocation is due after two seconds
			}
			return false
		})
		if err != nil || page.Status != http.StatusOK {
			t.Fatalf("browser: %v, %+v", err, page)
		}
	}
	alice.MustLogin(t)

	if steps < 3 {
		t.Errorf("the browser has not waited at the consent page: %d steps", steps)
	}
}

// restore restarts an agent as if its state came from a backup.
func restore(t *testing.T, agent *harness.Agent) {
	t.Helper()
	agent.Stop(t)
	kit.Check(t, os.WriteFile(filepath.Join(agent.State(), "restored"), nil, 0o600))
	agent.Run(t)
}
