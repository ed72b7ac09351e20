// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"cmp"
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// staff has the people in the pictures.
var staff = []person{
	{name: "alice", group: "dba", address: "10.8.0.21"},
	{name: "bob", group: "developers", address: "10.8.0.34"},
	{name: "carol", group: "security", address: "10.8.0.12"},
	{name: "dave", group: "analysts", address: "10.8.0.47"},
	{name: "erin", group: "analysts", address: "10.8.0.58"},
	{name: "frank", group: "contractors", address: "10.8.0.103"},
	{name: "grace", group: "sre", address: "10.8.0.16"},
	{name: "heidi", group: "support", address: "10.8.0.72"},
}

// TestPictures takes the pictures of the documents, after a working day at one site.
func TestPictures(t *testing.T) {
	if flag.Lookup("pictures").Value.String() == "" {
		return // a skip would be listed as a gap in the tests
	}

	zone := afternoonZone(t)
	s := startSite(t, 7*time.Hour+50*time.Minute)
	o := &office{Tab: s.launchBrowser(t, zone)}

	s.liveUntilNow(t, o)
	s.join(t, "gw-2")
	s.join(t, "gw-3")
	s.liveLastMinute(t, o)

	o.open(t, "sessions")
	o.Shows(t, "#recent", "Laptop stolen")
	o.Shows(t, "#sessions", "on gw-1, gw-3")
	o.Shows(t, "#figure-health.good", "3 of 3")
	o.picture(t, "dashboard", "#recent li:nth-child(7)", 0) // older events are about the cluster's start

	o.open(t, "audit")
	o.submit(t, "audit-person", "carol", "audit-action", "")
	o.Shows(t, "#audit", "Laptop stolen", "INC-2041", "Contract ended")
	o.picture(t, "dashboard-audit", "#audit tr:nth-child(8)", 0) // older rows name the provider, which is on loopback

	o.open(t, "accesses")
	o.submit(t, "accesses-service", "orders-db")
	o.Shows(t, "#accesses", "still open", "killed", "via grant")
	o.picture(t, "dashboard-cluster-accesses", "#view-accesses", 16)

	s.pictureOfTop(t, o, zone)
}

// liveUntilNow lets people sign in and work, until the first node's clock has reached the present.
func (s *site) liveUntilNow(t *testing.T, o *office) {
	ago := func(text string) time.Duration {
		d := kit.Must(time.ParseDuration(text))(t)
		return d
	}

	s.signIn(t, "erin")
	s.sample("erin", api.AuditConnection, ago("7h41m12s"), "")

	s.skipTo(t, ago("6h25m40s"))
	s.signIn(t, "alice")
	s.sample("alice", api.AuditConnection, ago("6h20m31s"), "")
	s.sample("alice", api.AuditClose, ago("4h5m8s"), api.AccessClosed)
	s.sample("alice", api.AuditConnection, ago("2h26m50s"), "")
	s.signIn(t, "frank")
	s.sample("frank", api.AuditConnection, ago("6h9m2s"), "")

	s.skipTo(t, ago("5h10m15s"))
	s.signIn(t, "carol")
	s.signIn(t, "dave")
	s.sample("dave", api.AuditConnection, ago("5h2m44s"), "")
	s.sample("dave", api.AuditClose, ago("1h48m19s"), api.AccessClosed)

	s.skipTo(t, ago("3h37m27s"))
	s.signInToDashboard(t, o)

	s.skipTo(t, ago("3h18m53s"))
	s.connect(t, "frank", "gw-1", "orders-db", 100)
	s.order(t, "kill", "--subject", "frank@example.com", "--reason", "Contract ended")
	s.sample("frank", api.AuditClose, s.ago, "killed")

	s.skipTo(t, ago("1h34m6s"))
	s.signIn(t, "bob")
	grant := s.grant(t, "bob", "INC-2041")
	s.sample("bob", api.AuditConnection, ago("1h31m35s"), "", grant)

	s.skipTo(t, 0)
}

// liveLastMinute makes the live connections, and enough events to displace those of the cluster's start.
func (s *site) liveLastMinute(t *testing.T, o *office) {
	pause := func() { time.Sleep(6 * time.Second) } // gives the events different times, and the charts a course

	s.connect(t, "erin", "gw-1", "orders-db", 90_000)
	s.connect(t, "alice", "gw-1", "orders-db", 21_000)
	s.connect(t, "bob", "gw-1", "orders-db", 700)
	s.connect(t, "dave", "gw-2", "cache", 300)

	restore := s.sendFrom(t, "carol")
	o.Visit(t, "https://"+s.nodes["gw-1"].Gateway+"/admin/#drill")
	o.Shows(t, "#drill-last", "No drill")
	o.Do(t, chromedp.Click(chromedp.CSS("#drill-run")))
	o.Shows(t, "#drill-outcome", "The drill passed on 3 nodes")
	restore()

	s.signIn(t, "heidi")
	s.connect(t, "alice", "gw-1", "orders-db", 4_000)
	pause()

	s.signIn(t, "grace")
	s.connect(t, "grace", "gw-3", "cache", 2_500)
	pause()

	s.tryInVain(t, "grace", "orders-db")
	s.connect(t, "dave", "gw-1", "queue", 6_000)
	pause()

	s.grant(t, "grace", "INC-2041")
	s.connect(t, "grace", "gw-1", "orders-db", 1_200)
	pause()

	s.people["heidi"].user.MustCurfew(t, "logout")
	pause()

	s.order(t, "kill", "--subject", "dave@example.com", "--reason", "Laptop stolen")
	pause()

	s.tryInVain(t, "dave", "queue")
}

// afternoonZone returns a time zone in which a working day is about to end, so that the story's times fit its people.
func afternoonZone(t *testing.T) string {
	distance := func(name string) time.Duration {
		zone := kit.Must(time.LoadLocation(name))(t)

		now := time.Now().In(zone)
		return now.Sub(time.Date(now.Year(), now.Month(), now.Day(), 16, 30, 0, 0, zone)).Abs()
	}

	zones := []string{"Europe/Berlin", "America/Sao_Paulo", "America/New_York", "America/Los_Angeles",
		"Pacific/Auckland", "Australia/Sydney", "Asia/Singapore", "Asia/Dubai"}
	return slices.MinFunc(zones, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
}

// launchBrowser starts carol's browser in a time zone.
func (s *site) launchBrowser(t *testing.T, zone string) *sso.Tab {
	first := s.nodes["gw-1"]
	b := sso.LaunchChromium(t, chromium.SPKI(t, first.Gateway, first.Roots(t)))
	b.Size(t, 1320, 790)
	b.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: zone})
		return err
	}))
	return b
}

// signInToDashboard gives carol's browser a session, and leaves the page.
func (s *site) signInToDashboard(t *testing.T, o *office) {
	defer s.sendFrom(t, "carol")()

	o.Visit(t, "https://"+s.nodes["gw-1"].Gateway+"/admin/")
	o.PassProvider(t, &sso.Deployment{Provider: s.provider}, "carol")
	o.Shows(t, "#sessions", "carol@example.com")
	o.Do(t, chromedp.Navigate("about:blank"))
}

// picture takes a picture of the page down to the end of an element. The page must show no problem.
func (o *office) picture(t *testing.T, name, last string, margin int64) {
	t.Helper()
	o.Await(t, `"[" + document.getElementById("problems").lastElementChild.textContent + "]"`, "[]")
	o.Eval(t, "document.activeElement.blur()")

	o.cutBelow(t, 1320, last, margin)
	o.Screenshot(t, name, "light")
}

// cutBelow makes the page end some pixels below an element.
func (o *office) cutBelow(t *testing.T, width int64, element string, margin int64) {
	t.Helper()
	o.Size(t, width, 2000)

	bottom := fmt.Sprintf("Math.ceil(document.querySelector(%q).getBoundingClientRect().bottom)", element)
	height := kit.Must(sso.Run(o.Tab, chromedp.Evaluate[int64](bottom)))(t)
	o.Size(t, width, height+margin)
}

// pictureOfTop shows the output of curfew top in a tab, and takes a picture of it.
func (s *site) pictureOfTop(t *testing.T, o *office, zone string) {
	terminal := s.nodes["gw-1"].Operator()
	terminal.Env = append(terminal.Env, "CLICOLOR_FORCE=1", "TERM=xterm-256color", "TZ="+zone) // the output is no terminal
	screen := terminal.MustCurfew(t, "top", "--once", "--interval", "1s").Stdout

	page := `<style>
		body { margin: 14px 18px 0; background: #16181d; color: #d7dae0 }
		pre { font: 13px/1.5 monospace; margin: 0 }
		</style><pre>` + htmlOf(screen) + `</pre>`
	o.Do(t, chromedp.Navigate("data:text/html;charset=utf-8;base64,"+base64.StdEncoding.EncodeToString([]byte(page))))

	o.cutBelow(t, 975, "pre", 14)
	o.Screenshot(t, "top", "dark")
}

var escapes = regexp.MustCompile("\x1b\\[([0-9;]*)m")

// htmlOf returns the output of a program for a terminal as HTML.
func htmlOf(output string) string {
	styles := map[string]string{"1": "font-weight:bold", "2": "opacity:.6", "7": "filter:invert(1)",
		"31": "color:#ff8077", "32": "color:#45c268", "33": "color:#f0a640"}
	open := 0
	return escapes.ReplaceAllStringFunc(html.EscapeString(output), func(code string) string {
		var css []string
		for n := range strings.SplitSeq(escapes.FindStringSubmatch(code)[1], ";") {
			if style := styles[n]; style != "" {
				css = append(css, style)
			}
		}
		if len(css) > 0 {
			open++
			return `<span style="` + strings.Join(css, ";") + `">`
		}
		closing := strings.Repeat("</span>", open)
		open = 0
		return closing
	})
}
