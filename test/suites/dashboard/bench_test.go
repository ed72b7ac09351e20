// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const (
	manySessions    = 10_000
	someConnections = 50
	measuredFor     = 15 * time.Second
	cpuRounds       = 3
	comeAndGo       = 3 * time.Second // between two users who sign in, connect and are killed
)

// BenchmarkDashboard measures how much CPU time of the agent an open dashboard takes. A real browser shows the page. Times with and without
// the page alternate. The results are medians, in percent of a core.
func BenchmarkDashboard(b *testing.B) {
	agent := sso.Deploy(b, fmt.Sprintf("  - {name: orders-db, upstream: %q, allow: 'true'}\n", peers.StartEcho(b)), "",
		`admins: [{allow: '"security" in identity.groups', roles: [view, kill]}]`+"\n").Agent
	createSessions(b, agent, manySessions)
	_, credentials := agent.CreateSession(b, "alice", time.Hour)
	for range someConnections {
		agent.Dial(b, credentials, "orders-db")
	}
	page := openDashboard(b, agent)
	for b.Loop() {
		for _, busy := range []bool{false, true} {
			var with, without []float64
			requests := 0
			for range cpuRounds {
				page.Do(b, chromedp.Navigate("about:blank"))
				without = append(without, cpuShare(b, agent, busy))
				page.Do(b, chromedp.Navigate("https://"+agent.Gateway+"/admin/"), chromedp.WaitVisible(chromedp.CSS("#sessions tr")))
				before := countRequests(page)
				with = append(with, cpuShare(b, agent, busy))
				requests += countRequests(page) - before
			}
			slices.Sort(with)
			slices.Sort(without)
			what := "at-rest"
			if busy {
				what = "busy"
			}
			b.Logf("%s: without the page %.2f, with it %.2f %% of a core; the page made %.2f requests a second", what, without, with,
				float64(requests)/(cpuRounds*measuredFor).Seconds())
			b.ReportMetric(with[cpuRounds/2]-without[cpuRounds/2], "%core-"+what)
		}
	}
	b.ReportMetric(0, "ns/op") // says nothing
}

// createSessions creates sessions of as many users.
func createSessions(t testing.TB, agent *harness.Agent, n int) {
	t.Helper()
	const workers = 32
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			c := control.NewClient(agent.Socket)
			for i := worker; i < n; i += workers {
				req := api.CreateSessionRequest{Subject: fmt.Sprintf("user-%d", i), Groups: []string{"staff"}, TTL: api.Seconds(time.Hour), Idle: api.Seconds(time.Hour)}
				_, _ = rand.Read(req.Key[:]) // never fails
				if _, err := c.CreateSession(t.Context(), req); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
}

// cpuShare returns the CPU time that both processes of the agent use for a while, in percent of a core. If busy is set, users come and go.
func cpuShare(t testing.TB, agent *harness.Agent, busy bool) float64 {
	t.Helper()
	pids := []int{agent.EnforcerPID(), agent.ProxyPID(t)}
	used := func() (sum time.Duration) {
		for _, pid := range pids {
			sum += harness.CPUTime(t, pid)
		}
		return sum
	}
	before, began := used(), time.Now()
	for time.Since(began) < measuredFor { // the measurement needs a fixed time
		if busy {
			_, credentials := agent.CreateSession(t, "mallory", time.Hour)
			c := agent.Dial(t, credentials, "orders-db")
			agent.KillJSON(t, "--subject", "mallory")
			_ = c.Close() // the kill may have closed it
		}
		time.Sleep(comeAndGo)
	}
	return 100 * (used() - before).Seconds() / time.Since(began).Seconds()
}

// countRequests returns how many requests to the API pages have made.
func countRequests(b *sso.Tab) (n int) {
	for _, event := range b.Recorded() {
		if e, ok := event.(*network.EventRequestWillBeSent); ok && strings.Contains(e.Request.URL, "/admin/v1/") {
			n++
		}
	}
	return n
}
