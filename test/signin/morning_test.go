// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var jupyter = flag.Bool("jupyter", false, "also use JupyterLab, which make soak installs")

// liveApplication is a real application whose pages keep a websocket open. They count its losses in window.cuts.
type liveApplication struct {
	addr     string
	lifetime time.Duration // of the first session; ten tabs must load in half of it
	page     func(i int) string
	connect  func(*testing.T, *tab) // waits for the websocket
	use      func(*testing.T, *tab) // needs the websocket, and a request
}

func TestMorningWithVite(t *testing.T) {
	t.Parallel()
	vite, uses := peers.StartVite(t), 0
	testMorning(t, liveApplication{addr: vite.Addr, lifetime: 80 * time.Second,
		page:    func(i int) string { return fmt.Sprintf("/page/%d?q=a%%20b#part-%d", i, i) },
		connect: func(t *testing.T, b *tab) { b.await(t, "window.cuts", "0") },
		use: func(t *testing.T, b *tab) {
			uses++
			vite.SetText(t, fmt.Sprint("change ", uses))
			b.await(t, bodyText, fmt.Sprint("change ", uses))
		}})
}

func TestMorningWithJupyterLab(t *testing.T) {
	if !*jupyter {
		t.Skip("make soak runs it")
	}
	testMorning(t, liveApplication{addr: peers.StartJupyter(t), lifetime: 110 * time.Second,
		page: func(i int) string { return fmt.Sprintf("/lab/workspaces/w%d#part-%d", i, i) },
		connect: func(t *testing.T, b *tab) {
			b.await(t, "!!window.jupyterapp", "true")
			b.eval(t, `(async () => {
				await jupyterapp.serviceManager.ready;
				window.kernel = await jupyterapp.serviceManager.kernels.startNew();
				await kernel.info;
				window.cuts = 0;
				kernel.connectionStatusChanged.connect((_, status) => status == "connected" || window.cuts++);
			})()`)
		},
		use: func(t *testing.T, b *tab) {
			b.await(t, `kernel.requestExecute({code: "6 * 7"}).done.then(reply => reply.content.status)`, "ok")
			b.await(t, `jupyterapp.serviceManager.contents.save("a.txt", {type: "file", format: "text", content: "a"})
				.then(file => file.name)`, "a.txt")
		}})
}

// morning is a person with ten tabs: five of a live application, and five of gitweb.
type morning struct {
	*deployment
	app       liveApplication
	tabs      []*tab
	live, git *tab // one of each
}

func testMorning(t *testing.T, app liveApplication) {
	const service = "  - {name: %s, protocol: http, host: %[1]s.curfew.test, upstream: %q, allow: 'true', " +
		"warning_bar: true}\n"
	limits := fmt.Sprintf("absolute_timeout: %s", app.lifetime)
	m := &morning{app: app, deployment: deploy(t,
		fmt.Sprintf(service, "live", app.addr)+fmt.Sprintf(service, "git", peers.StartGitweb(t)), "",
		"sessions: {"+limits+"}\n")}
	m.openTenTabs(t)
	m.reconfigure(t, limits, "absolute_timeout: 1h")
	m.extend(t)
	m.reconfigure(t, "absolute_timeout: 1h", "idle_timeout: 20s")
	m.kill(t)
	m.goIdle(t)
}

// onlySession returns the live session.
func (d *deployment) onlySession(t *testing.T) api.SessionInfo {
	t.Helper()
	list, err := d.agent.Control.Sessions(t.Context(), "", false)
	if err != nil || len(list) != 1 {
		t.Fatalf("sessions: %+v, %v", list, err)
	}
	return list[0]
}

func (m *morning) openTenTabs(t *testing.T) {
	var links []string
	for first := m.browser(t); len(links) < 10; {
		i := len(links)
		link := m.site("live", m.app.page(i))
		if i%2 == 0 {
			link = m.site("git", fmt.Sprintf("/?p=notes.git;a=log;pad=%s#line-%d", strings.Repeat("x", 2000*i), i))
		}
		m.tabs, links = append(m.tabs, first.newTab(t)), append(links, link)
	}
	m.git, m.live = m.tabs[0], m.tabs[9]
	for i, b := range m.tabs {
		b.visit(t, links[i])
	}
	if n := m.live.passProvider(t, m.deployment, "alice"); n != 1 {
		t.Errorf("%d passwords", n)
	}
	for i, b := range m.tabs {
		b.await(t, "performance.getEntriesByType('navigation')[0].name + ' is the address'", links[i]+" is the address")
	}
	m.git.await(t, bodyText, "First words")
	m.app.connect(t, m.live)
	m.app.use(t, m.live)
	if s := m.onlySession(t); strings.Join(s.Applications, " ") != "git live" {
		t.Errorf("the session has used %v", s.Applications)
	}
}

// extend extends the session in gitweb. The other application must not notice, also after the first deadline.
func (m *morning) extend(t *testing.T) {
	first := m.onlySession(t)
	m.live.await(t, barText, "Your session ends in")
	m.live.screenshot(t, "bar-warning", "light")
	window := m.git.pressInBar(t, "Extend")
	if n := window.passProvider(t, m.deployment, "alice"); n != 1 {
		t.Errorf("%d passwords for the extension", n)
	}
	window.await(t, bodyText, "You are signed in")
	for _, b := range m.tabs {
		b.await(t, barText, "no bar")
	}
	harness.Eventually(t, "the first deadline", func() error {
		if left := time.Until(first.Deadline.Add(3 * time.Second)); left > 0 { // the kernel's sweep has looked, too
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	m.app.use(t, m.live)
	if cuts := m.live.eval(t, "window.cuts"); cuts != "0" || m.onlySession(t).ID == first.ID {
		t.Errorf("%s websockets were cut, or the session is the same", cuts)
	}
}

// kill names the session as it was before the extension, as an application's log has it.
func (m *morning) kill(t *testing.T) {
	all, err := m.agent.Control.Sessions(t.Context(), "alice", true)
	if err != nil || len(all) != 2 {
		t.Fatalf("sessions: %+v, %v", all, err)
	}
	old := all[0]
	if old.Ended == nil {
		old = all[1]
	}
	if k, r := m.agent.KillJSON(t, old.ID.String(), "--reason", "laptop stolen"); r.Code != 0 || !k.Verified {
		t.Errorf("kill: %+v", r)
	}
	m.git.await(t, "fetch('/').then(r => r.status)", "401")
	for _, b := range m.tabs {
		b.await(t, barText+" + "+bodyText, "laptop stolen") // Vite loads its page again
	}
	m.git.toFront(t)
	m.git.size(t, 390, 600)
	m.git.screenshot(t, "bar-ended-phone", "light")
}

// goIdle shows that keys keep a session alive, and that polling and websockets do not.
func (m *morning) goIdle(t *testing.T) {
	window := m.git.pressInBar(t, "Sign in again")
	if n := window.passProvider(t, m.deployment, "alice"); n != 1 {
		t.Errorf("%d passwords after the kill", n)
	}
	window.await(t, bodyText, "You are signed in")
	stopTyping := m.git.keepTyping(t)
	m.git.await(t, barText, "no bar")
	window.visit(t, m.site("live", m.app.page(0)))
	m.app.connect(t, window)
	s := m.onlySession(t)
	window.eval(t, "setInterval(() => fetch('/').catch(() => {}), 500)")
	m.outliveIdleTimeout(t)
	stopTyping()
	m.git.await(t, barText, "it was idle for too long")
	if now, err := m.agent.Control.Session(t.Context(), s.ID.String()); err != nil || now.Ended == nil {
		t.Errorf("the session: %+v, %v", now, err)
	}
}

// outliveIdleTimeout waits until the only session is older than its idle timeout. It must live until then.
func (d *deployment) outliveIdleTimeout(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "activity to keep the session alive", func() error {
		if s := d.onlySession(t); time.Since(s.Created) < s.IdleTimeout.Duration()*3/2 {
			return fmt.Errorf("it began at %v", s.Created)
		}
		return nil
	})
}
