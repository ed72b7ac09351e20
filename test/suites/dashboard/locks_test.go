// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// testLocksView locks a group out and lifts the lock, and locks out the user of a session. It leaves that lock.
func testLocksView(t *testing.T, b *sso.Tab, agent *harness.Agent) {
	t.Helper()
	b.Do(t, click("a[href='#sessions']"))
	b.PressInRow(t, "Kill the session for bob")
	b.Do(t, click("#kill-lock"), chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")))
	b.Shows(t, "#kill-title", "Lock out bob?")
	b.Shows(t, "#kill-confirm", "Lock out")
	b.Do(t, click("#kill-confirm"),
		click("a[href='#locks']"), chromedp.WaitVisible(chromedp.CSS("button[aria-label='Unlock bob']")))
	b.Shows(t, ".result", "Access terminated for bob: 1 session", "locked bob")
	b.Size(t, 390, 900)
	b.Screenshot(t, "dashboard-verdict-phone", "light")
	b.Size(t, 1320, 760)

	b.Do(t, click("#lock-open"), chromedp.SetValue(chromedp.CSS("#lock-kind"), "group"),
		chromedp.SendKeys(chromedp.CSS("#lock-name"), "contractors"), chromedp.SetValue(chromedp.CSS("#lock-for"), "604800"),
		chromedp.SendKeys(chromedp.CSS("#lock-reason"), "Contract <b>ended</b>"),
		chromedp.WaitVisible(chromedp.CSS("#lock-confirm:not(:disabled)")))
	b.Screenshot(t, "dashboard-lock", "light")
	b.Do(t, chromedp.KeyEvent(kb.Enter),
		chromedp.WaitVisible(chromedp.CSS("button[aria-label='Unlock group contractors']")))
	b.Shows(t, "#locks", "Contract <b>ended</b>", "in 6 d 23 h", "carol@example.com")
	checkScreenReader(t, b, "table")
	b.Screenshot(t, "dashboard-locks", "light")
	b.Size(t, 390, 900)
	b.Screenshot(t, "dashboard-locks-phone", "light")
	b.Size(t, 1320, 760)

	b.PressInRow(t, "Unlock group contractors")
	b.Do(t, click("#unlock-confirm"), chromedp.WaitVisible(chromedp.CSS("#locks tr:only-child")))
	if locks, err := agent.Control.Locks(t.Context()); err != nil || len(locks) != 1 || locks[0].Target() != "bob" {
		t.Errorf("%+v, %v", locks, err)
	}
}
