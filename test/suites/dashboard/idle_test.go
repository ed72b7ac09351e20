// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// An administrator who keeps working is not idle. The polling of the dashboard is.
func TestOnlyActionsKeepAnAdministratorSignedIn(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	const idle = 6 * time.Second
	d := sso.Deploy(t, sso.WebService("wiki", "127.0.0.1:9", ""), "",
		"sessions: {idle_timeout: 1h}\nadmins: [{allow: 'true', roles: [view, kill]}]\n")
	b := d.Browser(t)
	b.Visit(t, "https://"+d.Agent.Gateway+"/admin/")
	b.PassProvider(t, d, "carol")
	b.Await(t, "location.pathname", "/admin/")

	b.Shows(t, "#figures", "in this host's kernel") // also without a cluster
	b.Shows(t, "#figure-connections", "0")
	b.Eval(t, `location.hash = "connectors"`)
	b.Shows(t, "#connectors", "No connectors have joined")

	// She is already at work when an extension gives her session the short idle timeout.
	const action = `fetch("v1/kill", {method: "POST", headers: {"Content-Type": "application/json"},
		body: '{"subject": "carol", "dry_run": true}'}).then(r => r.status)`
	timer := b.Eval(t, "setInterval(() => "+action+", 500)")

	d.Reconfigure(t, "idle_timeout: 1h", fmt.Sprint("idle_timeout: ", idle))
	window := b.Child(t, chromedp.WithNewWindow(true))
	window.Visit(t, "https://"+d.Agent.Gateway+"/.curfew/sign-in?to=/")
	window.PassProvider(t, d, "carol")

	s := d.OnlySession(t)
	if s.IdleTimeout.Duration() != idle {
		t.Fatalf("the extended session: %+v", s)
	}

	harness.Eventually(t, "actions to keep the session alive", func() error {
		status := b.Eval(t, action)
		if status != "200" {
			t.Fatalf("status %s after %v", status, time.Since(s.Created))
		}
		if age := time.Since(s.Created); age < idle*3/2 {
			return fmt.Errorf("it is %v old", age)
		}
		return nil
	})

	b.Eval(t, "clearInterval("+timer+") ?? 0")
	b.Await(t, `fetch("v1/sessions").then(r => r.status)`, "401")
}
