// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// TestAdministrators ends sessions as people without root do: on the dashboard, and with the command line from another host.
func TestAdministrators(t *testing.T) {
	agent := sso.Deploy(t, fmt.Sprintf("  - {name: orders-db, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)), "", fmt.Sprintf("cluster: {listen: \"127.0.0.1:%d\"}\n", peers.FreePort(t))+`admins:
  - {allow: '"security" in identity.groups', roles: [view, kill]}
  - {allow: '"support" in identity.groups', roles: [view]}
`).Agent
	t.Run("command line", func(t *testing.T) { testRemoteCommands(t, agent) })
	t.Run("dashboard", func(t *testing.T) { testDashboard(t, agent) })
}

func testRemoteCommands(t *testing.T, agent *harness.Agent) {
	victim, credentials := agent.CreateSession(t, "mallory", time.Hour)
	c := agent.Dial(t, credentials, "orders-db")

	for _, who := range []struct {
		name, refused string // what the answer to a kill says; empty: it is carried out
	}{{"erin", "isn't allowed to administer"}, {"dave", "requires the kill role"}, {"carol", ""}} {
		probe.MustWork(t, c)

		u := sso.NewUser(t, agent, who.name)
		if r := u.Login(t); r.Code != 0 {
			t.Fatalf("%s signs in: %+v", who.name, r)
		}
		list := u.Curfew(t, "sessions", "--agent", agent.Gateway)
		if sees := strings.Contains(list.Stdout, "mallory"); sees != (who.name != "erin") {
			t.Errorf("%s lists sessions: %+v", who.name, list)
		}
		r := u.Curfew(t, "kill", "--agent", agent.Gateway, "--subject", "mallory", "--reason", "laptop stolen")
		if who.refused == "" && r.Code != 0 || !strings.Contains(r.Stderr, who.refused) {
			t.Errorf("%s ends a session: %+v", who.name, r)
		}
		if r := u.Curfew(t, "kill", "--agent", agent.Gateway, "--all"); r.Code != 3 ||
			!strings.Contains(r.Stderr, "An administrator can assign roles") {
			t.Errorf("%s ends all sessions: %+v", who.name, r)
		}
		if r := u.Curfew(t, "logout"); r.Code != 0 {
			t.Errorf("%s signs out: %+v", who.name, r)
		}
	}
	probe.MustBeCut(t, c)

	s, err := agent.Control.Session(t.Context(), victim.ID.String())
	if err != nil || s.Ended == nil || s.Ended.By != "carol@example.com (carol)" || s.Ended.Message != "laptop stolen" {
		t.Errorf("the session after the kill: %+v, %v", s.Ended, err)
	}
	sso.MustAudit(t, agent, "kill", `carol@example.com \(carol\) +mallory .*127.0.0.1 +laptop stolen: 1 session.* verified`)
	sso.MustAudit(t, agent, "sign-in", `carol@example.com .*127.0.0.1 +browser`)
	for name, role := range map[string]string{"erin": "view", "dave": "kill", "carol": "kill-all"} {
		sso.MustAudit(t, agent, "refusal", name+`.*127.0.0.1 +missing-role: .* requires the `+role+" role\n")
	}
	if r := agent.Curfew(t, "audit", "--action", "kills"); r.Code == 0 || !strings.Contains(r.Stderr, "choose one of") {
		t.Errorf("a misspelt action: %+v", r)
	}
	if r := agent.MustCurfew(t, "audit", "verify", "--dir", filepath.Join(agent.Dir, "audit")); !strings.Contains(r.Stdout, "hash of the last record") {
		t.Errorf("verify: %+v", r)
	}
}

// openDashboard opens the dashboard in a browser, as carol.
func openDashboard(t testing.TB, agent *harness.Agent) *sso.Tab {
	t.Helper()
	u := sso.NewUser(t, agent, "carol")
	if r := u.Login(t); r.Code != 0 { // stores the agent's certificate
		t.Fatalf("login: %+v", r)
	}
	b := sso.LaunchChromium(t, u.SPKI(t))
	u.Curfew(t, "logout") // the browser has a session of its own
	ended := time.Now().Unix()
	harness.Eventually(t, "the second of the end to pass", func() error { // an authentication in it does not count
		if time.Now().Unix() == ended {
			return errors.New("not yet")
		}
		return nil
	})
	b.Size(t, 1320, 790)
	b.Do(t, chromedp.Navigate("https://"+agent.Gateway+"/admin/"),
		chromedp.SendKeys(chromedp.CSS("input[name=login]"), "carol"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")), // the question of consent
		chromedp.WaitVisible(chromedp.CSS("#sessions tr, #grants tr")))
	return b
}

func testDashboard(t *testing.T, agent *harness.Agent) {
	agent.Curfew(t, "kill", "--subject", "misspelt") // the audit view must also show a kill without sessions
	conns := populate(t, agent)
	agent.CreateSession(t, "erin", 3*time.Hour, "--group", "analysts")
	b := openDashboard(t, agent)
	b.Do(t, chromedp.WaitVisible(chromedp.CSS("button[aria-label='Kill the session for alice']")))
	b.Screenshot(t, "dashboard", "light")
	b.Screenshot(t, "dashboard", "dark")
	checkScreenReader(t, b, "log", "status", "searchbox", "columnheader")
	checkKeyboard(t, b, "Kill the session for alice")
	b.PressInRow(t, "Kill the session for alice")
	b.Do(t, chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")),
		chromedp.SendKeys(chromedp.CSS("#kill-reason"), "Contract ended"))
	b.Screenshot(t, "dashboard-kill", "light")
	b.Do(t, chromedp.Click(chromedp.CSS("#kill-confirm")), chromedp.WaitVisible(chromedp.CSS(".result.good")))
	b.Screenshot(t, "dashboard-killed", "light")
	sessions, err := agent.Control.Sessions(t.Context(), "alice", true)
	if err != nil || len(sessions) != 1 || sessions[0].Ended == nil || sessions[0].Ended.Message != "Contract ended" {
		t.Errorf("alice's session after the kill: %+v, %v", sessions, err)
	}
	b.Shows(t, ".result.good > strong", "1 session and 3 connections ended")
	for _, c := range conns[3:6] { // those of alice
		probe.MustBeCut(t, c)
	}

	testVerdicts(t, b)
	testProcesses(t, b)
	testConnectionsView(t, b)
	testAuditView(t, b)
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#nodes']")), chromedp.WaitVisible(chromedp.CSS("#nodes td.good")))
	checkScreenReader(t, b, "table")
	b.Screenshot(t, "dashboard-nodes", "light")
	testLocksView(t, b, agent)
	checkNoFault(t, b, agent)
	b.Do(t, chromedp.Click(chromedp.CSS("#sign-out")), chromedp.WaitVisible(chromedp.CSS("#notice a")))
}

// checkNoFault checks that the dashboard requested only files of the agent, and broke neither its policy nor anything else.
func checkNoFault(t testing.TB, b *sso.Tab, agent *harness.Agent) {
	t.Helper()
	page := "https://" + agent.Gateway + "/admin/"
	for _, event := range b.Recorded() {
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			if strings.HasPrefix(e.Request.URL, "data:") { // the browser's own icon in a field for a date
				continue
			}
			if strings.HasPrefix(e.DocumentURL, page) && !strings.HasPrefix(e.Request.URL, page) &&
				!strings.HasPrefix(e.Request.URL, "https://"+agent.Gateway+"/.curfew/") {
				t.Errorf("the dashboard requests %s", e.Request.URL)
			}
		case *log.EventEntryAdded:
			if strings.HasPrefix(e.Entry.URL, page) {
				t.Errorf("the console shows: %+v", e.Entry)
			}
		case *runtime.EventExceptionThrown:
			t.Errorf("exception on the page: %+v", e.ExceptionDetails)
		}
	}
}

func testConnectionsView(t *testing.T, b *sso.Tab) {
	t.Helper()
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#connections']")), chromedp.WaitVisible(chromedp.CSS("#connections .chip")))
	b.Shows(t, "#connections tr", "backup", "orders-db", "8.4 MB")
	checkScreenReader(t, b, "searchbox", "table")
	b.Screenshot(t, "dashboard-connections", "light")
	b.Do(t, chromedp.SendKeys(chromedp.CSS("#connections-filter"), "bob"), chromedp.WaitVisible(chromedp.CSS("#connections tr:only-child")))
	b.Shows(t, "#connections", "bob")
}

// testAuditView finds the kill of alice's session by the name of the administrator and by that of the user.
func testAuditView(t testing.TB, b *sso.Tab) {
	t.Helper()
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#audit']")), chromedp.WaitVisible(chromedp.CSS("#audit time")))
	checkScreenReader(t, b, "searchbox", "combobox", "table")
	b.Do(t, chromedp.Evaluate[chromedp.Void](`document.getElementById("results").replaceChildren()`)) // of earlier tests
	b.Screenshot(t, "dashboard-audit", "light")
	b.Screenshot(t, "dashboard-audit", "dark")
	for _, person := range []string{"Carol@", "alice", "nobody"} {
		b.Do(t, chromedp.SetValue(chromedp.CSS("#audit-person"), ""), chromedp.SendKeys(chromedp.CSS("#audit-person"), person))
		harness.Eventually(t, "the records about "+person, func() error {
			shown, err := sso.Run(b, chromedp.Evaluate[string](`document.getElementById("audit").innerText`))
			found := strings.Contains(shown, "carol@example.com") && strings.Contains(shown, "alice") && strings.Contains(shown, "Contract ended")
			if err == nil && (found != (person != "nobody") || person == "alice" && strings.Contains(shown, "mallory")) {
				err = errors.New(shown)
			}
			return err
		})
	}
}

// populate creates sessions with live connections, and returns the connections.
func populate(t testing.TB, agent *harness.Agent) (conns []net.Conn) {
	t.Helper()

	for _, p := range []struct {
		name, group string
		left        time.Duration
		connections int
		bytes       int // on each
	}{
		{"grace", "sre", 11 * time.Hour, 0, 0}, {"erin", "analysts", 7*time.Hour + 50*time.Minute, 2, 640 << 10}, {"backup", "machines", 41 * time.Minute, 1, 8 << 20},
		{"alice", "dba", 5*time.Hour + 13*time.Minute, 3, 1200 << 10}, {"bob", "contractors", 30 * time.Minute, 1, 12 << 10},
	} {
		_, credentials := agent.CreateSession(t, p.name, p.left, "--group", p.group)
		for range p.connections {
			c := agent.Dial(t, credentials, "orders-db")
			conns = append(conns, c)
			go func() { _, _ = c.Write(make([]byte, p.bytes)) }() // the kill may cut it
			kit.Must(io.ReadFull(c, make([]byte, p.bytes)))(t)
		}
	}
	return conns
}
