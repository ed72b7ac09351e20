// SPDX-License-Identifier: Apache-2.0

package dashboard

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// testVerdicts checks that the page shows no success while another node has a problem.
func testVerdicts(t *testing.T, b *sso.Tab) {
	t.Helper()
	for want, other := range map[string]api.KilledNode{
		"no response from gw-2":                    {State: api.KillSilent},
		"1 statement may still be running on gw-2": {State: api.KillAcknowledged, Verified: true, StatementsMayRun: 1},
	} {
		other.Name = "gw-2"
		res := api.KillResult{Verified: true}
		res.Nodes = []api.KilledNode{res.AsNode("gw-1"), other}
		encoded, err := json.Marshal(killreport.Kill{Request: api.KillRequest{Subject: "alice"}, Result: res}.Report())
		kit.Check(t, err)

		b.Eval(t, fmt.Sprintf(`void import("./results.js").then(m => m.showReport(%s))`, encoded))
		b.Shows(t, ".result.bad > strong", "Access may not be fully terminated: "+want)
		b.Do(t, chromedp.Click(chromedp.CSS(".result button")))
	}
}

// testEndOfOneConnection ends a connection, at the width of a phone.
func testEndOfOneConnection(t *testing.T, b *sso.Tab, agent *harness.Agent) {
	t.Helper()
	before := kit.Must(agent.Control.Status(t.Context()))(t)

	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#connections']")))
	b.PressInRow(t, "Close mallory\uFFFDx's connection to orders-db")
	b.Holds(t, fitsScreen)
	b.Do(t, chromedp.SendKeys(chromedp.CSS("#cut-reason"), "runaway"))
	b.Screenshot(t, "phone-cut", "light")
	b.Do(t, chromedp.KeyEvent(kb.Enter))
	b.Shows(t, ".result.good", "1 connection ended", "The session is still live")

	harness.Eventually(t, "one connection less", func() error {
		after, err := agent.Control.Status(t.Context())
		if err != nil || after.Sessions != before.Sessions || after.Connections != before.Connections-1 {
			return fmt.Errorf("%+v, %v", after, err)
		}
		return nil
	})
}
