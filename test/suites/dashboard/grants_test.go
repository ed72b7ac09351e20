// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestDashboardGivesAndRevokesGrants(t *testing.T) {
	kit.Long(t)
	service := fmt.Sprintf("  - {name: orders-db, upstream: %q, allow: '\"prod\" in grants'}\n", peers.StartEcho(t))
	agent := sso.Deploy(t, service, "", `grants: [{name: prod, max: 4h, give: '"security" in identity.groups'}]
admins: [{allow: 'identity.subject == "nobody"', roles: [view]}]
`).Agent
	const holder = "<img src=x>"
	_, credentials := agent.CreateSession(t, holder, 8*time.Hour)

	// Carol has no role, so she sees only the grants.
	o := &office{Tab: openDashboard(t, agent)}
	o.Shows(t, "#grants", "No grant")
	o.Do(t, chromedp.Click(chromedp.CSS("#grant-open")))
	o.submit(t, "grant-who", holder, "grant-for", "5", "grant-reason", "INC-42")
	o.Shows(t, "#grant-error", "between 1s and 4h")
	o.Size(t, 390, 700)
	o.Screenshot(t, "phone-grant", "light")

	o.submit(t, "grant-for", "2")
	o.Shows(t, "#grants", holder, "INC-42", "carol@example.com", "in 1 h 5")
	o.look(t, "giver")

	c := agent.Connect(t, credentials, "orders-db")

	// She gets the role view.
	agent.Reconfigure(t, `== "nobody"`, `== "carol"`)
	o.Do(t, chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS("#sessions tr")))
	o.open(t, "accesses")
	o.Shows(t, "#accesses", "via grant prod")
	o.open(t, "explain")
	o.submit(t, "explain-service", "orders-db", "explain-subject", holder)
	o.Shows(t, "#explanation", "a grant's expiration", "INC-42")

	for _, reason := range []string{"longer", "still longer"} {
		agent.MustCurfew(t, "grant", holder, "prod", "--for", "3h", "--reason", reason)
	}
	o.open(t, "grants")
	o.Shows(t, "#grants", "INC-42", "still longer")
	o.look(t, "grants")

	revokeFirst := chromedp.Click(chromedp.CSS("#grants tr:first-child button"))
	confirm := chromedp.SendKeys(chromedp.CSS("#revoke-reason"), "done"+kb.Enter)

	restore := fakeAnswer(t, o.Tab, "v1/grants/revoke", killreport.OfRevocation(api.RevokeResult{
		Result: api.KillResult{Kubernetes: []string{"kube"}, Verdict: &api.Verdict{Over: true}},
	}, ""))
	o.Do(t, revokeFirst, confirm)
	o.Shows(t, ".result", "pods and tokens created through kube")
	restore()

	o.Do(t, revokeFirst)
	o.Shows(t, "#revoke-every", "all 3 of")
	o.Size(t, 390, 700)
	o.Screenshot(t, "phone-revoke", "light")
	o.Size(t, 1320, 960)

	o.Do(t, chromedp.Click(chromedp.CSS("#revoke-all")), confirm)
	o.Shows(t, ".result.warn", "nothing to terminate", "another grant still allows access")
	o.Shows(t, "#grants tr:first-child", "longer")
	probe.MustWork(t, c)

	o.Do(t, revokeFirst, confirm)
	o.Shows(t, ".result", "(2 grants): 1 connection ended")
	o.Shows(t, "#grants", "No grant")
	probe.MustBeCut(t, c)

	// The agent writes times in UTC, and the page shows them all in the browser's zone.
	const rawTime = `/\dT\d\d:/.test(document.querySelector("main").textContent)`
	o.Shows(t, "#recent", "prod", "until ")
	o.Holds(t, "!"+rawTime)

	o.open(t, "audit")
	o.submit(t, "audit-action", "revoke")
	o.Shows(t, "#audit", "done", "1 connection ended, verified")
}
