// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

var jupyter = flag.Bool("jupyter", false, "also use JupyterLab, which make soak installs")

// liveApplication is a real application whose pages keep a websocket open. They count its losses in window.cuts.
type liveApplication struct {
	addr     string
	lifetime time.Duration // of the first session; ten tabs must load in half of it
	page     func(i int) string
	connect  func(*testing.T, *sso.Tab) // waits for the websocket
	use      func(*testing.T, *sso.Tab) // needs the websocket, and a request
}

func TestMorningWithVite(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	vite, uses := peers.StartVite(t), 0
	testMorning(t, liveApplication{addr: vite.Addr, lifetime: 80 * time.Second,
		page:    func(i int) string { return fmt.Sprintf("/page/%d?q=a%%20b#part-%d", i, i) },
		connect: func(t *testing.T, b *sso.Tab) { b.Await(t, "window.cuts", "0") },
		use: func(t *testing.T, b *sso.Tab) {
			uses++
			vite.SetText(t, fmt.Sprint("change ", uses))
			b.Await(t, bodyText, fmt.Sprint("change ", uses))
		}})
}

func TestMorningWithJupyterLab(t *testing.T) {
	kit.Long(t)
	if !*jupyter {
		t.Skip("make soak runs it")
	}
	testMorning(t, liveApplication{addr: peers.StartJupyter(t), lifetime: 110 * time.Second,
		page: func(i int) string { return fmt.Sprintf("/lab/workspaces/w%d#part-%d", i, i) },
		connect: func(t *testing.T, b *sso.Tab) {
			b.Await(t, "!!window.jupyterapp", "true")
			b.Eval(t, `(async () => {
				await jupyterapp.serviceManager.ready;
				window.kernel = await jupyterapp.serviceManager.kernels.startNew();
				await kernel.info;
				window.cuts = 0;
				kernel.connectionStatusChanged.connect((_, status) => status == "connected" || window.cuts++);
			})()`)
		},
		use: func(t *testing.T, b *sso.Tab) {
			b.Await(t, `kernel.requestExecute({code: "6 * 7"}).done.then(reply => reply.content.status)`, "ok")
			b.Await(t, `jupyterapp.serviceManager.contents.save("a.txt", {type: "file", format: "text", content: "a"})
				.then(file => file.name)`, "a.txt")
		}})
}

// morning is a person with ten tabs: five of a live application, and five of gitweb.
type morning struct {
	*sso.Deployment
	app       liveApplication
	tabs      []*sso.Tab
	live, git *sso.Tab // one of each
}

func testMorning(t *testing.T, app liveApplication) {
	const service = "  - {name: %s, protocol: http, host: %[1]s.curfew.test, upstream: %q, allow: 'true'}\n"
	limits := fmt.Sprintf("absolute_timeout: %s", app.lifetime)
	m := &morning{app: app, Deployment: sso.Deploy(t,
		fmt.Sprintf(service, "live", app.addr)+fmt.Sprintf(service, "git", peers.StartGitweb(t)), "",
		"sessions: {"+limits+"}\n")}
	m.openTenTabs(t)
	m.Reconfigure(t, limits, "absolute_timeout: 1h")
	m.extend(t)
	m.Reconfigure(t, "absolute_timeout: 1h", "idle_timeout: 20s")
	m.kill(t)
	m.goIdle(t)
}

func (m *morning) openTenTabs(t *testing.T) {
	var links []string
	for first := m.Browser(t); len(links) < 10; {
		i := len(links)
		link := m.Site("live", m.app.page(i))
		if i%2 == 0 {
			link = m.Site("git", fmt.Sprintf("/?p=notes.git;a=log;pad=%s#line-%d", strings.Repeat("x", 2000*i), i))
		}
		m.tabs, links = append(m.tabs, first.NewTab(t)), append(links, link)
	}
	m.git, m.live = m.tabs[0], m.tabs[9]
	for i, b := range m.tabs {
		b.Visit(t, links[i])
	}
	if n := m.live.PassProvider(t, m.Deployment, "alice"); n != 1 {
		t.Errorf("%d passwords", n)
	}
	for i, b := range m.tabs {
		b.Await(t, "performance.getEntriesByType('navigation')[0].name + ' is the address'", links[i]+" is the address")
	}
	m.git.Await(t, bodyText, "First words")
	m.app.connect(t, m.live)
	m.app.use(t, m.live)
	if s := m.OnlySession(t); strings.Join(s.Applications, " ") != "git live" {
		t.Errorf("the session has used %v", s.Applications)
	}
}

// extend extends the session in gitweb. The other application must not notice, also after the first deadline.
func (m *morning) extend(t *testing.T) {
	first := m.OnlySession(t)
	m.live.Await(t, barText, "Your session expires in")
	m.live.Screenshot(t, "bar-warning", "light")
	window := pressInBar(t, m.git, "Extend")
	if n := window.PassProvider(t, m.Deployment, "alice"); n != 1 {
		t.Errorf("%d passwords for the extension", n)
	}
	window.Await(t, bodyText, "You are signed in")
	for _, b := range m.tabs {
		b.Await(t, barText, "no bar")
	}
	harness.Eventually(t, "the first deadline", func() error {
		if left := time.Until(first.Deadline.Add(3 * time.Second)); left > 0 { // the kernel's sweep has looked, too
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	m.app.use(t, m.live)
	if cuts := m.live.Eval(t, "window.cuts"); cuts != "0" || m.OnlySession(t).ID == first.ID {
		t.Errorf("%s websockets were cut, or the session is the same", cuts)
	}
}

// kill names the session as it was before the extension, as an application's log has it.
func (m *morning) kill(t *testing.T) {
	all, err := m.Agent.Control.Sessions(t.Context(), "alice", true)
	if err != nil || len(all) != 2 {
		t.Fatalf("sessions: %+v, %v", all, err)
	}
	old := all[0]
	if old.Ended == nil {
		old = all[1]
	}
	if k, r := m.Agent.KillJSON(t, old.ID.String(), "--reason", "laptop stolen"); r.Code != 0 || !k.Verified {
		t.Errorf("kill: %+v", r)
	}
	m.git.Await(t, "fetch('/').then(r => r.status)", "401")
	for _, b := range m.tabs {
		b.Await(t, barText+" + "+bodyText, "laptop stolen") // Vite loads its page again
	}
	m.git.ToFront(t)
	m.git.Size(t, 390, 600)
	m.git.Screenshot(t, "bar-ended-phone", "light")
}

// goIdle shows that keys keep a session alive, and that polling and websockets do not.
func (m *morning) goIdle(t *testing.T) {
	window := pressInBar(t, m.git, "Sign in again")
	if n := window.PassProvider(t, m.Deployment, "alice"); n != 1 {
		t.Errorf("%d passwords after the kill", n)
	}
	window.Await(t, bodyText, "You are signed in")
	stopTyping := keepTyping(t, m.git)
	m.git.Await(t, barText, "no bar")
	window.Visit(t, m.Site("live", m.app.page(0)))
	m.app.connect(t, window)
	s := m.OnlySession(t)
	window.Eval(t, "setInterval(() => fetch('/').catch(() => {}), 500)")
	outliveIdleTimeout(t, m.Deployment)
	stopTyping()
	m.git.Await(t, barText, "it was idle for too long")
	if now, err := m.Agent.Control.Session(t.Context(), s.ID.String()); err != nil || now.Ended == nil {
		t.Errorf("the session: %+v, %v", now, err)
	}
}

// outliveIdleTimeout waits until the only session is older than its idle timeout. It must live until then.
func outliveIdleTimeout(t *testing.T, d *sso.Deployment) {
	t.Helper()
	harness.Eventually(t, "activity to keep the session alive", func() error {
		if s := d.OnlySession(t); time.Since(s.Created) < s.IdleTimeout.Duration()*3/2 {
			return fmt.Errorf("it began at %v", s.Created)
		}
		return nil
	})
}
