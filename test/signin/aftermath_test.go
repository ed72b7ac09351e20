// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/internal/harness"
)

// testLocksView locks a group out and lifts the lock, and locks out the user of a session. It leaves that lock.
func (b *tab) testLocksView(t *testing.T, agent *harness.Agent) {
	t.Helper()
	click := func(selector string) chromedp.Action[chromedp.Void] { return chromedp.Click(chromedp.CSS(selector)) }
	b.do(t, click("a[href='#sessions']"))
	b.pressInRow(t, "End the session of bob")
	b.do(t, click("#kill-lock"),
		chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")), click("#kill-confirm"),
		click("a[href='#locks']"), chromedp.WaitVisible(chromedp.CSS("button[aria-label='Unlock bob']")))
	b.shows(t, "#notice", "The lock is made", "1 session ended")

	b.do(t, click("#lock-open"), chromedp.SetValue(chromedp.CSS("#lock-kind"), "group"),
		chromedp.SendKeys(chromedp.CSS("#lock-name"), "contractors"), chromedp.SetValue(chromedp.CSS("#lock-for"), "604800"),
		chromedp.SendKeys(chromedp.CSS("#lock-reason"), "Contract <b>ended</b>"))
	b.screenshot(t, "dashboard-lock", "light")
	b.do(t, chromedp.KeyEvent(kb.Enter),
		chromedp.WaitVisible(chromedp.CSS("button[aria-label='Unlock group contractors']")))
	b.shows(t, "#locks", "Contract <b>ended</b>", "in 6 d 23 h", "carol@example.com")
	b.checkScreenReader(t, "table")
	b.screenshot(t, "dashboard-locks", "light")
	b.size(t, 390, 900)
	b.screenshot(t, "dashboard-locks-phone", "light")
	b.size(t, 1320, 760)

	b.pressInRow(t, "Unlock group contractors")
	b.do(t, click("#unlock-confirm"), chromedp.WaitVisible(chromedp.CSS("#locks tr:only-child")))
	if locks, err := agent.Control.Locks(t.Context()); err != nil || len(locks) != 1 || locks[0].Target() != "bob" {
		t.Errorf("%+v, %v", locks, err)
	}
}

// pressInRow finds and presses a button in one step, because an update of the page may replace its row.
func (b *tab) pressInRow(t *testing.T, label string) {
	t.Helper()
	script := fmt.Sprintf(`(b => !!b?.checkVisibility() && (b.click(), true))(document.querySelector(%q))`,
		"button[aria-label='"+label+"']")
	harness.Eventually(t, "the button "+label, func() error {
		pressed, err := run(b, chromedp.Evaluate[bool](script))
		if err == nil && !pressed {
			err = errors.New("it is not shown")
		}
		return err
	})
}

// A session that an administrator has created outlives the administrator's own. Her kill says how to end it.
func TestKillNamesCreatedSessions(t *testing.T) {
	t.Parallel()
	agent := deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "",
		"admins: [{allow: 'true', roles: [sessions]}]\n").agent
	carol := &user{agent: agent, home: t.TempDir(), name: "carol"}
	carol.mustLogin(t)
	if r := carol.curfew(t, "sessions", "create", "--agent", agent.Gateway, "--subject", "backup",
		"--out", filepath.Join(carol.home, "backup")); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	agent.Stop(t)
	agent.Run(t)
	if r := agent.Curfew(t, "kill", "--subject", "Carol C."); r.Code != 1 ||
		!strings.Contains(r.Stderr, "did you mean: carol@example.com") {
		t.Errorf("kill by the full name: %+v", r)
	}
	r := agent.MustCurfew(t, "kill", "--subject", "CAROL@example.com")
	command := regexp.MustCompile(`created a session for backup, which goes on; to end it: curfew (kill \w+)`).FindStringSubmatch(r.Stderr)
	if command == nil {
		t.Fatalf("%+v", r)
	}
	agent.MustCurfew(t, strings.Fields(command[1])...)
	if list, err := agent.Control.Sessions(t.Context(), "", false); err != nil || len(list) != 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

// A backup from before a kill has lost that the user must authenticate again. So everybody must.
func TestARestoreAsksForThePassword(t *testing.T) {
	t.Parallel()
	agent := deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "", "").agent
	alice := &user{agent: agent, home: t.TempDir(), name: "alice"}
	alice.mustLogin(t)
	alice.keepBrowser()
	restore(t, agent)
	alice.mustLogin(t)
	if alice.browser.Passwords != 2 {
		t.Errorf("%d passwords", alice.browser.Passwords)
	}
}

// After a restore, the agent revokes the tokens of the deleted sessions. This provider would then also delete the grant
// of the user's next sign-in.
func TestLateRevocationSparesASignInUnderWay(t *testing.T) {
	t.Parallel()
	agent := deploy(t, "  - {name: db, upstream: '127.0.0.1:9', allow: 'true'}\n", "", "").agent
	alice := &user{agent: agent, home: t.TempDir(), name: "alice"}
	alice.mustLogin(t)
	restore(t, agent)
	steps := 0 // send the password, get the consent page, send the consent
	alice.visit = func(t testing.TB, link string) {
		page, err := alice.browser.Walk(t.Context(), link, func(to *url.URL) bool {
			if alice.browser.Passwords < 2 || !strings.HasPrefix(to.Path, "/interaction/") {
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
	alice.mustLogin(t)
}

// restore restarts an agent as if its state came from a backup.
func restore(t *testing.T, agent *harness.Agent) {
	t.Helper()
	agent.Stop(t)
	if err := os.WriteFile(filepath.Join(agent.State(), "restored"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	agent.Run(t)
}
