// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// desk is carol's dashboard in a cluster of two nodes. Two users named jsmith are connected to both nodes.
type desk struct {
	*sso.Tab
	deployment   *sso.Deployment
	agent, other *harness.Agent // the first serves the page
}

func startDesk(t *testing.T) *desk {
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	options := sso.ProviderOptions(gateway)
	for subject, email := range map[string]string{"00u1": "jane@example.com", "00u2": "john@example.com"} {
		options.Users[subject] = oidc.Claims{"preferred_username": "jsmith", "email": email, "email_verified": true,
			"groups": []string{"dba"}}
	}
	provider := oidc.Start(t, options)

	services := fmt.Sprintf("  - {name: orders-db, upstream: %[1]q, allow: 'true'}\n"+
		"  - {name: cache, upstream: %[1]q, allow: 'true'}\n", peers.StartEcho(t))
	extra := sso.ProviderYAML(t, provider.Issuer, "", siteRules)

	d := &desk{}
	d.agent = harness.Start(t, harness.Config{Gateway: gateway, Services: services, Extra: extra + harness.OwnCluster(t)})
	token := strings.TrimSpace(d.agent.MustCurfew(t, "cluster", "token").Stdout)
	d.other = harness.Start(t, harness.Config{Services: services, Extra: extra + harness.OwnCluster(t),
		Args: []string{"--join", token}})
	d.deployment = &sso.Deployment{Provider: provider, Agent: d.agent}

	for _, subject := range []string{"00u1", "00u2"} {
		u := sso.SignedIn(t, d.agent, subject)
		d.agent.Connect(t, u.Credentials(t), "orders-db")
		d.other.Connect(t, u.Credentials(t), "cache")
	}
	d.Tab = openDashboard(t, d.agent)
	return d
}

// connect gives a user a new session with one connection.
func (d *desk) connect(t *testing.T, name, service string) *tls.Conn {
	t.Helper()
	_, credentials := d.agent.CreateSession(t, name, time.Hour)
	return d.agent.Connect(t, credentials, service)
}

func click(selector string) chromedp.Action[chromedp.Void] {
	return chromedp.Click(chromedp.CSS(selector))
}

// open closes any dialog, and shows a view. It can have a query.
func (d *desk) open(t *testing.T, view string) {
	t.Helper()
	d.Eval(t, fmt.Sprintf(`(document.querySelector("dialog[open]")?.close("cancel"), history.replaceState(null, "", "#%s"),
		dispatchEvent(new Event("hashchange")))`, view))
}

// reload loads the page again, and waits for its first update.
func (d *desk) reload(t *testing.T) {
	t.Helper()
	d.Do(t, chromedp.Reload())
	d.Holds(t, `document.getElementById("figure-sessions").innerText != "–"`)
}

// update spares the wait for the page's next update.
func (d *desk) update(t *testing.T) {
	t.Helper()
	d.Eval(t, `document.dispatchEvent(new Event("visibilitychange"))`)
}

// prepareEnd opens the dialog for a user's session, and waits for its preview.
func (d *desk) prepareEnd(t *testing.T, name string) {
	t.Helper()
	d.PressInRow(t, "Kill the session for "+name)
	d.Do(t, chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")))
}

func (d *desk) previewLock(t *testing.T, kind, name string) {
	t.Helper()
	d.open(t, "locks")
	d.Do(t, click("#lock-open"), chromedp.SetValue(chromedp.CSS("#lock-kind"), kind),
		chromedp.SendKeys(chromedp.CSS("#lock-name"), name))
}

func (d *desk) dismissAll(t *testing.T) {
	t.Helper()
	d.Holds(t, `(document.querySelector(".result button")?.click(), document.getElementById("notices").innerText == "")`)
}

// pictures takes one at the width of a phone, where all must fit, and one at that of a laptop.
func (d *desk) pictures(t *testing.T, name string) {
	t.Helper()
	d.Size(t, 390, 844)
	d.Holds(t, fitsScreen)
	d.Screenshot(t, "phone-"+name, "light")
	d.Size(t, 1320, 790)
	d.Screenshot(t, "dashboard-"+name, "light")
}
