// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// TestMishaps uses the dashboard when things go wrong, or are ambiguous. The last step signs out.
func TestMishaps(t *testing.T) {
	d := startDesk(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"scrolling", d.testScrolling},
		{"namesakes", d.testNamesakes},
		{"preview of a lock", d.testLockPreview},
		{"filter", d.testConnectionFilter},
		{"lock of one namesake", d.testLockOfOneNamesake},
		{"ends at a service", d.testEndsAtAService},
		{"link to a kill", d.testLinkToAKill},
		{"lost responses", d.testLostResponses},
		{"hanging node", d.testHangingNode},
		{"offline", d.testOffline},
		{"new sign-in", d.testNewSignIn},
		{"sign-out", d.testSignOut},
	} {
		t.Run(step.name, step.run)
	}
}

func (d *desk) testScrolling(t *testing.T) {
	d.connect(t, "ann", "orders-db")
	d.agent.LockInAdvance(t, "--subject", "gone", "--reason", "left")
	defer d.Eval(t, `(document.body.style.paddingBottom = "", scrollTo(0, 0))`)

	for view, button := range map[string]string{
		"sessions": "Kill the session for ann", "connections": "Close ann's connection to orders-db", "locks": "Unlock gone",
	} {
		d.open(t, view)
		d.Holds(t, fmt.Sprintf(`(b => (b.focus(), b.click(), true))(document.querySelector(%q))`,
			`.view:not([hidden]) [aria-label="`+button+`"]`))
		d.Do(t, chromedp.KeyEvent(kb.Escape))
		d.Holds(t, fmt.Sprintf(`(window.pressed = document.activeElement).ariaLabel == %q`, button))
		bottom := d.Eval(t, `(document.body.style.paddingBottom = "200vh", scrollTo(0, 1e6), scrollY)`) // as in a long list

		if view == "locks" { // this list is only replaced when it changes
			d.Eval(t, `pressed.title = "changed"`)
		}
		d.update(t)
		d.Holds(t, fmt.Sprintf(`!pressed.isConnected && document.activeElement.ariaLabel == %q`, button))
		if now := d.Eval(t, "scrollY"); now != bottom {
			t.Errorf("%s: an update scrolled from %s to %s", view, bottom, now)
		}
	}
}

func (d *desk) testNamesakes(t *testing.T) {
	d.open(t, "connections")
	d.Shows(t, "#connections", "jsmith (00u1)", "jsmith (00u2)")
	d.open(t, "events")
	d.Shows(t, "#events", "jsmith (john@example.com) signed in")
	d.open(t, "audit?action=sign-in")
	d.Shows(t, "#audit", "jsmith (jane@example.com)", "jsmith (john@example.com)")

	d.open(t, "sessions")
	d.PressInRow(t, "Kill the session for jsmith (john@example.com)")
	d.Shows(t, "#kill", "Kill the session for jsmith (john@example.com)?", "jsmith · john@example.com · 00u2 at ", "1 session")
	d.pictures(t, "namesake")
	d.Do(t, chromedp.KeyEvent(kb.Escape))

	d.previewLock(t, "subject", "jsmith")
	d.Shows(t, "#lock", "2 sessions for 2 users", "jane@example.com", "john@example.com", "To lock only one")
	d.pictures(t, "lock-namesakes")
	d.previewLock(t, "subject", "john@example.com")
	d.Shows(t, "#lock", "1 session for 1 user:", "00u2")
}

func (d *desk) testLockPreview(t *testing.T) {
	d.previewLock(t, "group", "security")
	d.Shows(t, "#lock", "1 session for 1 user:", "This includes you")
	d.pictures(t, "lock-own-group")

	d.previewLock(t, "group", "dba")
	d.Shows(t, "#lock", "2 sessions for 2 users:")
	d.Holds(t, `!document.getElementById("lock").innerText.includes("includes you")`)
	d.previewLock(t, "group", "misspelled")
	d.Shows(t, "#lock", "No one in this group is signed in")
	if locks, err := d.agent.Control.Locks(t.Context()); err != nil || len(locks) > 1 {
		t.Errorf("a preview made a lock: %+v, %v", locks, err)
	}

	d.open(t, "sessions")
	d.PressInRow(t, "Kill the session for carol@example.com")
	d.Shows(t, "#kill", "This is your own account")
}

func (d *desk) testConnectionFilter(t *testing.T) {
	// Each jsmith has a connection to both services, and one of them is on the other node.
	d.connect(t, "bob", "orders-db")
	defer d.reload(t)
	for _, tc := range []struct{ view, field, filter, want string }{
		{"connections", "connections-filter", "John@example", "2"},
		{"connections", "connections-filter", "jsmith ", "4"},
		{"connections", "connections-filter", "cache", "2"},
		{"connections", "connections-filter", "dba", "4"},
		{"sessions", "filter", "john@example.com ", "2"}, // a row for the user, and one for the session
	} {
		d.Eval(t, fmt.Sprintf(`document.getElementById(%q).value = %q`, tc.field, tc.filter))
		d.open(t, tc.view)
		d.Holds(t, fmt.Sprintf(`(list => list.rows.length == %s && list.innerText.includes("jsmith"))(document.getElementById(%q))`,
			tc.want, tc.view))
	}
}

func (d *desk) testLockOfOneNamesake(t *testing.T) {
	d.open(t, "sessions")
	d.prepareEnd(t, "jsmith (john@example.com)")
	d.Do(t, click("#kill-lock"), chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")), click("#kill-confirm"))
	d.Shows(t, "#notices", "locked")
	d.dismissAll(t)

	left, err := d.agent.Control.Sessions(t.Context(), "jsmith", false)
	if err != nil || len(left) != 1 || left[0].Identity.Email != "jane@example.com" {
		t.Errorf("the sessions of jsmith: %+v, %v", left, err)
	}
}

func (d *desk) testEndsAtAService(t *testing.T) {
	d.connect(t, "bea", "orders-db").Close() // before the end of the session
	d.connect(t, "cid", "cache")
	d.agent.MustCurfew(t, "kill", "--subject", "bea")
	d.agent.MustCurfew(t, "kill", "--subject", "cid")
	sso.MustAudit(t, d.agent, "end", "cid")

	d.open(t, "audit")
	d.Do(t, chromedp.SetValue(chromedp.CSS("#audit-action"), "end"),
		chromedp.SendKeys(chromedp.CSS("#audit-service"), "orders-db"+kb.Enter))
	d.Holds(t, `(list => /bea[^]*end: killed/.test(list.innerText) && !list.innerText.includes("cid"))(document.getElementById("audit"))`)
}

func (d *desk) testLinkToAKill(t *testing.T) {
	for _, service := range []string{"cache", "orders-db"} {
		d.connect(t, "dan", service)
		d.agent.MustCurfew(t, "kill", "--subject", "dan", "--reason", "seen at "+service)
	}
	sso.MustAudit(t, d.agent, "close", "dan +orders-db")

	d.open(t, "accesses")
	d.Shows(t, "#accesses", "dan")
	d.pictures(t, "accesses-link")
	d.PressInRow(t, "killed: the record for dan on cache")
	d.Holds(t, `(list => list.rows.length == 1 && list.innerText.includes("seen at cache"))(document.getElementById("audit"))`)
	d.pictures(t, "audit-of-link")
}

// loseResponses lets the agent get each action, and the page no response.
const loseResponses = `(real => window.fetch = async (path, options) => {
	const response = await real(path, options);
	if (options?.method == "POST" && path.startsWith("v1/") && !options.body.includes("dry_run")) {
		throw new TypeError("Failed to fetch");
	}
	return response;
})(fetch) && 0`

func (d *desk) testLostResponses(t *testing.T) {
	ofSession := d.connect(t, "eve", "orders-db")
	alone := d.connect(t, "fay", "orders-db")

	d.open(t, "sessions")
	d.Eval(t, loseResponses)
	d.prepareEnd(t, "eve")
	d.Do(t, click("#kill-confirm"))
	d.Shows(t, "#notices", "Killing the session for eve: the result is unknown", "It may have worked", "check the list")
	probe.MustBeCut(t, ofSession)

	d.open(t, "connections")
	d.PressInRow(t, "Close fay's connection to orders-db")
	d.Do(t, click("#cut-confirm"))
	d.Shows(t, "#notices", "Closing fay's connection to orders-db: the result is unknown", "session for eve")
	probe.MustBeCut(t, alone)
	d.pictures(t, "unknown")

	d.open(t, "grants")
	d.Do(t, click("#grant-open"), chromedp.SendKeys(chromedp.CSS("#grant-who"), "fay"),
		chromedp.SendKeys(chromedp.CSS("#grant-reason"), "on call"+kb.Enter))
	d.Shows(t, "#grant-error", "Giving the grant: the result is unknown")
	d.Do(t, chromedp.KeyEvent(kb.Escape))
	d.dismissAll(t)

	// A refusal is no unknown result.
	d.reload(t)
	d.open(t, "locks")
	d.PressInRow(t, "Unlock gone")
	d.agent.MustCurfew(t, "unlock", "--subject", "gone")
	d.Do(t, click("#unlock-confirm"))
	d.Shows(t, "#notices", "Lifting the lock on gone failed: ")
	d.dismissAll(t)
}

// testHangingNode leaves a red verdict on the page.
func (d *desk) testHangingNode(t *testing.T) {
	d.connect(t, "gus", "orders-db")
	d.connect(t, "hal", "orders-db")
	d.open(t, "sessions")
	d.prepareEnd(t, "gus")
	d.Do(t, click("#kill-confirm"))
	d.Shows(t, "#notices .good", "for gus")

	d.prepareEnd(t, "hal")
	hanging := d.other.ProxyPID(t)
	harness.Signal(t, hanging, syscall.SIGSTOP)
	defer harness.Signal(t, hanging, syscall.SIGCONT)
	d.Do(t, click("#kill-confirm"))

	d.Holds(t, `!document.getElementById("notices").innerText.includes("gus")`)
	if shown := d.Eval(t, `document.getElementById("notices").innerText`); !strings.Contains(shown, "Killing the session for hal…") {
		t.Errorf("the first verdict gave way to: %s", shown)
	}
	d.pictures(t, "pending")
	d.Shows(t, "#notices .bad", "no response from "+d.other.Name)
}

func (d *desk) testOffline(t *testing.T) {
	const verdict = "curfew kill --local"
	d.Shows(t, "#notices", verdict)
	d.setOffline(t, true)
	defer d.setOffline(t, false)
	d.update(t)
	d.Shows(t, "#notices", "The agent isn't responding", verdict)
	d.pictures(t, "offline")

	d.setOffline(t, false)
	d.update(t)
	d.Holds(t, `!document.getElementById("notices").innerText.includes("The agent isn't responding")`)
	d.Shows(t, "#notices", verdict)

	d.reload(t) // it also outlasts the page, but not its dismissal
	d.Shows(t, "#notices", verdict)
	d.dismissAll(t)
	d.reload(t)
	d.Holds(t, `document.getElementById("notices").innerText == ""`)
}

func (d *desk) setOffline(t *testing.T, offline bool) {
	t.Helper()
	d.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{
			MatchedNetworkConditions: []*network.Conditions{{Offline: offline, DownloadThroughput: -1, UploadThroughput: -1}}})
		return err
	}))
}

func (d *desk) testNewSignIn(t *testing.T) {
	d.agent.CreateSession(t, "ida", time.Hour)
	d.open(t, "grants")
	d.Do(t, click("#grant-open"), chromedp.SendKeys(chromedp.CSS("#grant-who"), "ida"),
		chromedp.SendKeys(chromedp.CSS("#grant-reason"), "on call"+kb.Enter))
	d.Shows(t, "#grants", "ida")

	d.agent.Curfew(t, "kill", "--subject", "carol", "--no-wait") // its exit code says that it has not waited
	ended := time.Now().Unix()
	d.update(t)
	d.Shows(t, "#notice", "Sign in again")
	harness.Eventually(t, "the second of the end to pass", func() error { // an authentication in it does not count
		if time.Now().Unix() == ended {
			return errors.New("not yet")
		}
		return nil
	})

	window := d.Child(t, chromedp.WithNewWindow(true)) // as the bar opens it
	window.Visit(t, "https://"+d.agent.Gateway+"/.curfew/sign-in?keep=1&to=/.curfew/done")
	window.PassProvider(t, d.deployment, "carol")

	d.Shows(t, "#grants", "ida")
	d.agent.CreateSession(t, "jon", time.Hour)
	d.Shows(t, "#recent", "jon signed in")
	d.Holds(t, `document.getElementById("notice").hidden`)
}

func (d *desk) testSignOut(t *testing.T) {
	d.connect(t, "kim", "orders-db")
	d.open(t, "sessions")
	d.Eval(t, loseResponses)
	d.prepareEnd(t, "kim")
	d.Do(t, click("#kill-confirm"))
	d.Shows(t, "#notices .bad")
	d.open(t, "audit?person=kim")
	d.Shows(t, "#audit", "kim")

	d.Do(t, click("#sign-out"))
	d.Shows(t, "#notice", "You are signed out")
	d.pictures(t, "signed-out")
	left := d.Eval(t, `[document.body.textContent, ...[...document.querySelectorAll("input")].map(i => i.value),
		...Object.values(sessionStorage)].join()`)
	for _, name := range []string{"kim", "jsmith", "carol", "orders-db", d.other.Name} {
		if strings.Contains(left, name) {
			t.Errorf("the page still has %q", name)
		}
	}
}
