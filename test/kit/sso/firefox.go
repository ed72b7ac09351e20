// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// firefoxSettings lead all host names to loopback, also those that Firefox asks for updates. Besides, the network
// namespace of a suite has no way out.
const firefoxSettings = `user_pref("network.dns.forceResolve", "127.0.0.1");
user_pref("network.proxy.type", 0);
user_pref("network.manage-offline-status", false);
user_pref("browser.download.folderList", 2);
user_pref("browser.download.dir", %q);
`

// firefox is a connection to a browser in WebDriver BiDi. It runs one command at a time.
type firefox struct {
	socket *websocket.Conn
	lastID int

	downloads string // a directory
}

type object = map[string]any

// FirefoxTab is a tab of a headless Firefox. Only one goroutine may use the tabs of a browser.
type FirefoxTab struct {
	Page
	browser *firefox
	id      string
}

// Firefox starts a Firefox that trusts the agent, and returns its tab. The end of the test ends all its processes.
func (d *Deployment) Firefox(t *testing.T) *FirefoxTab {
	t.Helper()

	program := peers.Find(t, "firefox-esr")
	laptop := harness.NewLaptop(t)
	laptop.Env = []string{"TMPDIR=" + laptop.Home}
	profile, downloads := t.TempDir(), t.TempDir()
	kit.Check(t, os.WriteFile(filepath.Join(profile, "user.js"), fmt.Appendf(nil, firefoxSettings, downloads), 0o600))

	port := fmt.Sprint(peers.FreePort(t))
	cmd := laptop.Exec(t, program, "--headless", "--no-remote", "--profile", profile,
		"--remote-debugging-port", port, "--remote-allow-system-access")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	process := peers.Start(t, cmd)

	f := &firefox{downloads: downloads}
	harness.Eventually(t, "Firefox to take commands", func() (err error) {
		if !strings.Contains(process.Output(), "WebDriver BiDi listening") {
			return fmt.Errorf("it has printed %q", process.Output())
		}
		f.socket, _, err = websocket.Dial(t.Context(), "ws://127.0.0.1:"+port+"/session", nil)
		return err
	})
	t.Cleanup(func() { _ = f.socket.CloseNow() }) // the browser may be gone

	f.mustCall(t, "session.new", object{"capabilities": object{}}, nil)
	f.trust(t, d.Agent)
	return f.tabs(t, "content")[0]
}

// trust imports the agent's authority. So Firefox checks certificates as it does in production.
func (f *firefox) trust(t *testing.T, agent *harness.Agent) {
	t.Helper()

	conn := kit.Must(tls.Dial("tcp", agent.Gateway, &tls.Config{RootCAs: agent.Roots(t)}))(t)
	defer conn.Close()

	chain := conn.ConnectionState().PeerCertificates
	const add = `Cc["@mozilla.org/security/x509certdb;1"].getService(Ci.nsIX509CertDB).addCertFromBase64(%q, "C,,")`
	f.tabs(t, "chrome")[0].Eval(t, fmt.Sprintf(add, base64.StdEncoding.EncodeToString(chain[len(chain)-1].Raw)))
}

// call runs a command, and decodes its result unless result is nil.
func (f *firefox) call(method string, params object, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	defer cancel()

	f.lastID++
	if err := wsjson.Write(ctx, f.socket, object{"id": f.lastID, "method": method, "params": params}); err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}

	// Without a subscription there are no events, so the next message is the answer.
	var answer struct {
		Error, Message string
		Result         json.RawMessage
	}
	if err := wsjson.Read(ctx, f.socket, &answer); err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	if answer.Error != "" {
		return fmt.Errorf("%s: %s: %s", method, answer.Error, answer.Message)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(answer.Result, result)
}

func (f *firefox) mustCall(t *testing.T, method string, params object, result any) {
	t.Helper()

	kit.Check(t, f.call(method, params, result))
}

// tabs lists those of pages with the scope "content", and the browser's own windows with "chrome".
func (f *firefox) tabs(t *testing.T, scope string) (tabs []*FirefoxTab) {
	t.Helper()

	var tree struct{ Contexts []struct{ Context string } }
	f.mustCall(t, "browsingContext.getTree", object{"maxDepth": 0, "moz:scope": scope}, &tree)
	for _, c := range tree.Contexts {
		tab := &FirefoxTab{browser: f, id: c.Context}
		tab.Page = Page{tab}
		tabs = append(tabs, tab)
	}
	return tabs
}

func (b *FirefoxTab) tryEval(expression string) (string, error) {
	var outcome struct {
		Result           struct{ Value string }
		ExceptionDetails *struct{ Text string }
	}
	err := b.browser.call("script.evaluate",
		object{"expression": asText(expression), "target": object{"context": b.id}, "awaitPromise": true}, &outcome)
	if err == nil && outcome.ExceptionDetails != nil {
		err = fmt.Errorf("the script fails: %s", outcome.ExceptionDetails.Text)
	}
	return outcome.Result.Value, err
}

// FollowLink clicks with the pointer on the element that an expression gives, and returns the tab that this opens.
func (b *FirefoxTab) FollowLink(t *testing.T, element string) (opened *FirefoxTab) {
	t.Helper()

	b.browser.mustCall(t, "browsingContext.activate", object{"context": b.id}, nil)
	known := map[string]bool{}
	for _, tab := range b.browser.tabs(t, "content") {
		known[tab.id] = true
	}

	var x, y int
	at := b.Eval(t, "(r => `${r.x + r.width / 2 | 0} ${r.y + r.height / 2 | 0}`)("+element+".getBoundingClientRect())")
	kit.Must(fmt.Sscan(at, &x, &y))(t)

	click := []object{
		{"type": "pointerMove", "x": x, "y": y},
		{"type": "pointerDown", "button": 0},
		{"type": "pointerUp", "button": 0},
	}
	b.browser.mustCall(t, "input.performActions",
		object{"context": b.id, "actions": []object{{"type": "pointer", "id": "mouse", "actions": click}}}, nil)

	harness.Eventually(t, "a new tab", func() error {
		for _, tab := range b.browser.tabs(t, "content") {
			if !known[tab.id] {
				opened = tab
				return nil
			}
		}
		return fmt.Errorf("none after a click at %s", at)
	})
	return opened
}

// Downloads returns the directory in which the browser saves files.
func (b *FirefoxTab) Downloads() string { return b.browser.downloads }
