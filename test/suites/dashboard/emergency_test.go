// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// override makes the text after it run from right to left.
const override = "\u202e"

// TestDashboardInAnEmergency uses the dashboard in a hurry, on a phone, and with odd names.
func TestDashboardInAnEmergency(t *testing.T) {
	service := fmt.Sprintf("  - {name: orders-db, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))
	agent := sso.Deploy(t, service, "", fmt.Sprintf("cluster: {listen: \"127.0.0.1:%d\"}\n", peers.FreePort(t))+
		`admins: [{allow: '"security" in identity.groups', roles: [view, kill]}]`+"\n").Agent
	var groups []string
	for i := range 200 {
		groups = append(groups, "--group", fmt.Sprintf("%08d-0000-0000-0000-000000000000", i))
	}
	for _, name := range []string{"bob", "bob", "mallory" + override + "x", strings.Repeat("long", 30) + "@example.com"} {
		_, credentials := agent.CreateSession(t, name, time.Hour, append(groups, "--group", "a"+override)...)
		agent.Dial(t, credentials, "orders-db")
	}
	agent.LockInAdvance(t, "--group", "guests"+override, "--reason", "שלום "+override+"gone")
	b := openDashboard(t, agent)
	b.Holds(t, `performance.getEntriesByName(location.origin + "/.curfew/bar.js")[0].responseStatus == 200`)
	testPeople(t, b)
	testPhone(t, b)
	testEnter(t, b, agent)
	testEndOfOneConnection(t, b, agent)
	testMissingNodes(t, b)
	testNamesakes(t, b, agent)
	checkNoFault(t, b, agent)
	for _, command := range []string{"sessions --all", "connections", "connections --all-nodes", "locks", "audit",
		"events", "kill --dry-run --group a" + override} {
		for _, format := range []string{"", " -o json"} {
			r := agent.MustCurfew(t, strings.Fields(command+format)...)
			if strings.Contains(r.Stdout+r.Stderr, override) {
				t.Errorf("%q prints a mark of direction", command+format)
			}
		}
	}
}

// testPeople checks that each person has one low row, and that all groups can be seen.
func testPeople(t *testing.T, b *sso.Tab) {
	t.Helper()
	b.Holds(t, `[...document.querySelectorAll("#sessions tr")].map(r => r.querySelector("b")?.innerText ?? "-")`+
		`.join("").match(/bob-*/g)?.join() == "bob--"`)
	b.Holds(t, `[...document.querySelectorAll("#sessions tr")].every(r => r.offsetHeight < 100)`)
	b.Screenshot(t, "dashboard-groups", "light")
	b.Holds(t, `(document.querySelector("#sessions .link").click(),
		document.querySelectorAll("#groups li").length == 201)`)
	b.Do(t, chromedp.KeyEvent(kb.Escape))
}

// fitsScreen is true if nothing reaches beyond the right edge, except what only screen readers get.
const fitsScreen = `document.documentElement.scrollWidth <= innerWidth && [...document.querySelectorAll("body *")]
	.every(e => e.closest("thead, svg, nav > *, #figures > *") || e.getBoundingClientRect().right <= innerWidth)`

// testPhone opens each view on narrow screens. No view has a mark of direction, either.
func testPhone(t *testing.T, b *sso.Tab) {
	t.Helper()
	for _, view := range []string{"connections", "locks", "services", "nodes", "audit", "events", "sessions"} {
		b.Do(t, chromedp.Click(chromedp.CSS("a[href='#"+view+"']")))
		b.Holds(t, fmt.Sprintf(`document.querySelector("#%s > *")?.checkVisibility() == true`, view))
		for _, width := range []int64{770, 390} {
			b.Size(t, width, 844)
			b.Holds(t, fitsScreen)
		}
		b.Holds(t, `!document.body.textContent.includes("\u202e")`)
		b.Screenshot(t, "phone-"+view, "light")
	}
}

var selectsByIssuer = regexp.MustCompile(`"selected":\s*{[^}]*"issuer":\s*"control"`)

// testEnter ends sessions and lifts a lock with Enter after the reason. Enter without a reason does nothing.
func testEnter(t *testing.T, b *sso.Tab, agent *harness.Agent) {
	t.Helper()
	ready := chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)"))
	b.PressInRow(t, "Kill all sessions for bob")
	b.Do(t, ready, chromedp.KeyEvent(kb.Enter), ready)
	b.Holds(t, `document.getElementById("kill").open && `+fitsScreen)
	b.Do(t, chromedp.SendKeys(chromedp.CSS("#kill-reason"), "שלום"))
	b.Screenshot(t, "phone-kill", "light")
	b.Do(t, chromedp.KeyEvent(kb.Enter))
	b.Holds(t, `document.getElementById("results").innerText.includes("Access terminated for bob: 2 sessions")`)
	if live, err := agent.Control.Sessions(t.Context(), "bob", false); err != nil || len(live) > 0 {
		t.Errorf("%d sessions are left, %v", len(live), err)
	}
	// Without the issuer, the kill would also end another provider's bob.
	if trail := agent.MustCurfew(t, "audit", "-o", "json").Stdout; !selectsByIssuer.MatchString(trail) {
		t.Errorf("no kill names an issuer:\n%s", trail)
	}
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#audit']")))
	b.Holds(t, `document.getElementById("audit").textContent.includes("“\u2068שלום\u2069”: 2 sessions")`)
	b.Screenshot(t, "phone-killed", "light")

	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#locks']")))
	b.PressInRow(t, "Unlock group guests\uFFFD")
	b.Do(t, chromedp.SendKeys(chromedp.CSS("#unlock-reason"), "mistake"+kb.Enter))
	b.Holds(t, `document.getElementById("results").innerText.includes("Lifted lock")`)
}

func testMissingNodes(t *testing.T, b *sso.Tab) {
	t.Helper()
	b.Holds(t, `import("./connections.js").then(m => {
		m.showConnections({connections: [], total: 0, silent_nodes: ["gw-2"], outdated_nodes: ["gw-3"]}, "");
		const note = document.getElementById("connections-missing");
		return !note.hidden && note.textContent.startsWith("No response from gw-2. Too old to support this request: gw-3.");
	})`)
}

// testNamesakes gives the administrator a namesake. The other lists get theirs from canned answers.
func testNamesakes(t *testing.T, b *sso.Tab, agent *harness.Agent) {
	t.Helper()
	if r := agent.MustCurfew(t, "connections", "-o", "json"); !strings.Contains(r.Stdout, `"issuer": "control"`) {
		t.Errorf("connections have no issuer: %s", r.Stdout)
	}
	const name = "carol@example.com"
	agent.CreateSession(t, name, time.Hour)
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#sessions']")))
	b.PressInRow(t, "Kill the session for "+name+" at control")
	b.Await(t, "document.getElementById('events').textContent", name+" at control signed in")
	b.Shows(t, "#kill-title", name+" at control?")
	b.Do(t, chromedp.KeyEvent(kb.Escape))

	b.Eval(t, `(real => {
		const users = ["https://a.example/1", "https://a.example/2", "https://b.example/1"]
			.map(issuer => ({issuer, subject: "dan"})).concat({issuer: "https://b.example/1", subject: "eve"});
		const now = new Date(), c = {service: "db", node: "gw", opened: now, last_active: now,
			bytes_from_client: 0, bytes_from_upstream: 0};
		window.fetch = async (url, ...rest) => {
			if (/locks/.test(url)) return Response.json(users.map(u => ({users: [u], by: "root", created: now})));
			if (/connections/.test(url)) return Response.json({connections: users.map(u => ({...u, ...c}))});
			return real(url, ...rest);
		};
	})(fetch)`)
	for _, view := range []string{"connections", "locks"} {
		b.Do(t, chromedp.Click(chromedp.CSS("a[href='#"+view+"']")))
		b.Await(t, "[...document.querySelectorAll('#"+view+" td:first-child')].map(e => e.textContent) + '.'",
			"dan at a.example/1,dan at a.example/2,dan at b.example,eve.")
	}
}
