// SPDX-License-Identifier: Apache-2.0

package dashboard

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// fakeAnswer lets the page get an answer to all requests whose path begins with prefix, until restore is called. A real
// agent tracks processes only in a virtual machine. The page gets the answer only if it asks for the agent's words.
func fakeAnswer(t *testing.T, b *sso.Tab, prefix string, answer any) (restore func()) {
	t.Helper()
	encoded := kit.Must(json.Marshal(answer))(t)

	b.Eval(t, fmt.Sprintf(`(() => {
		window.realFetch ??= fetch;
		window.fetch = async (path, options) =>
			path.startsWith(%q) && options.headers?.["X-Curfew-Report"] ? Response.json(%s) : realFetch(path, options);
	})()`, prefix, encoded))
	return func() { b.Eval(t, `window.fetch = realFetch`) }
}

// testProcesses checks the processes in the dialog of a kill, in its result and in the trail.
func testProcesses(t *testing.T, b *sso.Tab) {
	t.Helper()
	list := slices.Repeat([]api.Process{{Node: "db1", User: "erin", Program: "sleep", UnixUser: "deploy"}}, 3)
	for i, program := range []string{"<img src=x>", "tmux: server", "a\u202Eb", "bash", "ssh", "dd"} {
		list = append(list, api.Process{Node: "db2", User: "erin", PID: 4700 + i, Program: program, UnixUser: "root"})
	}
	res := api.KillResult{DryRun: true, Sessions: []session.ID{{1}}, Verified: true, ProcessList: list,
		Processes: api.ProcessCounts{Ended: 120}, Untracked: []string{"bastion"}, Kubernetes: []string{"kube"}}

	restore := fakeAnswer(t, b, "v1/kill", struct {
		killreport.KillResult
		Unseen string `json:"unseen"`
	}{killreport.DescribeDryRun(res), killreport.Unseen(res)})
	defer restore()
	b.PressInRow(t, "Kill the session for bob")
	b.Shows(t, "#kill-processes", "Processes started over SSH: 120 would end.", "sleep as deploy on db1: 3",
		"<img src=x> as root on db2: 1", "a\uFFFDb as root", "and 113 more", "processes started through bastion",
		"tokens created through kube")
	b.Screenshot(t, "dashboard-kill-processes", "light")
	b.Size(t, 360, 740)
	defer b.Size(t, 1320, 790)
	b.Holds(t, fitsScreen)
	b.Screenshot(t, "phone-kill-processes", "light")

	res.DryRun = false
	list[len(list)-1].Outcome = api.OutcomeLeft
	res.Nodes = []api.KilledNode{res.AsNode("db1"), res.AsNode("db2")}
	res.Nodes[1].Processes = api.ProcessCounts{Ended: 5, Left: 1}

	fakeAnswer(t, b, "v1/kill", killreport.Kill{Result: res}.Report())
	b.Do(t, chromedp.Click(chromedp.CSS("#kill-confirm")))
	b.Shows(t, ".result.bad", "could not kill 1 process on db2", "processes started through bastion",
		"tokens created through kube", "125 processes ended", "dd as root on db2: 1 left, PID 4705")
	b.Holds(t, fitsScreen)
	b.Screenshot(t, "phone-killed-processes", "light")

	ended := &api.AuditedProcesses{Ended: 3, List: list[:3]}
	fakeAnswer(t, b, "v1/audit", killreport.DescribePage(api.AuditPage{Records: []api.AuditRecord{
		{Action: api.AuditKill, By: "carol", Kill: &api.AuditedKill{}, Verdict: &api.Verdict{Over: true}, Processes: ended},
		{Action: api.AuditProcesses, Subject: "frank", Reason: "idle-timeout", Processes: ended},
	}}))
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#audit']")))
	b.Shows(t, "#audit", "erin", "verified; processes: 3 ended, 0 left (sleep as deploy on db1: 3 ended)",
		"processes: idle timeout: 3 ended, 0 left")
	b.Holds(t, fitsScreen)
	b.Eval(t, `document.getElementById("audit").scrollIntoView()`)
	b.Screenshot(t, "phone-audit-processes", "light")
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#sessions']")))

	testSurvivors(t, b)
}

// testSurvivors checks what the page says of shared processes, and of those that go on.
func testSurvivors(t *testing.T, b *sso.Tab) {
	t.Helper()
	fakeAnswer(t, b, "v1/kill", killreport.DescribeDryRun(api.KillResult{
		DryRun: true, Sessions: []session.ID{{1}}, Processes: api.ProcessCounts{Ended: 1, Shared: 1, Spared: 1},
		ProcessList: []api.Process{{Node: "db1", PID: 70, Program: "sshfs", UnixUser: "root", Shared: api.SharedMount}},
		Survivors: api.Survivors{
			Spared: []api.Process{
				{Node: "db2", PID: 71, Program: "conmon", UnixUser: "root", Shared: api.SharedScope, Outcome: api.OutcomeSpared},
			},
			Unmarked: []api.UnmarkedProcesses{{Node: "db1", UnixUser: "deploy", Count: 2, PIDs: []int{8, 9}}},
		},
	}))
	b.PressInRow(t, "Kill the session for bob")
	b.Shows(t, "#kill-processes", "1 would be spared", "sshfs as root on db1: 1, PID 70 [shared: mount]", "curfew keep",
		"conmon as root on db2: 1 spared, PID 71", "deploy has 2 untracked processes on db1")
	b.Screenshot(t, "phone-kill-shared", "light")
	b.Eval(t, `document.getElementById("kill").close()`)

	fakeAnswer(t, b, "v1/processes", killreport.DescribeList(api.ProcessList{Revoked: []api.RevokedUser{{
		Node: "db1", User: "<b>erin", Processes: 3, End: session.End{Message: "account disabled"},
		Command: "curfew kill --subject 00u1a2b3c4d5e6f7g8h9",
	}}}))
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#nodes']")))
	b.Shows(t, "#revoked", "<b>erin still has 3 processes on db1", "account disabled", "curfew kill --subject 00u1a2")
	b.Holds(t, fitsScreen)
	b.Screenshot(t, "phone-revoked", "light")
	b.Size(t, 1320, 790)
	b.Screenshot(t, "dashboard-revoked", "light")

	fakeAnswer(t, b, "v1/processes", api.ProcessList{})
	b.Eval(t, `document.dispatchEvent(new Event("visibilitychange"))`)
	b.Holds(t, `document.getElementById("revoked").hidden`)
	b.Do(t, chromedp.Click(chromedp.CSS("a[href='#sessions']")))
}
