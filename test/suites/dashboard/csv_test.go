// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// download presses the button for CSV, and returns the file that the browser saves under a name.
func (o *office) download(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	o.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, browser.SetDownloadBehavior,
			browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
		return err
	}), chromedp.Click(chromedp.CSS("#accesses-csv")))
	o.Shows(t, "#accesses-saved", name)

	var content []byte
	harness.Eventually(t, "the download", func() (err error) {
		content, err = os.ReadFile(filepath.Join(dir, name))
		if err == nil && len(content) == 0 {
			return os.ErrNotExist // the browser has only reserved the name
		}
		return err
	})
	return string(content)
}

func (o *office) testCSVEqualsThatOfTheCommand(t *testing.T) {
	for _, name := range []string{`=HYPERLINK("x","y")`, "a;+1", "March 3", "TRUE", "zoë\u00a0x"} {
		o.connect(t, o.first, name, "dba")
	}
	o.open(t, "accesses")
	o.submit(t, "accesses-service", "orders-db")
	o.Shows(t, "#accesses-shown", "8 accesses")

	got := o.download(t, "accesses.csv")
	want := o.first.MustCurfew(t, "audit", "accesses", "--service", "orders-db", "--csv").Stdout
	if got != want || !strings.Contains(got, `"'=HYPERLINK(`) {
		t.Errorf("the dashboard saves\n%s\nbut the command prints\n%s", got, want)
	}
}

// testCSVHasAllPages goes on with the first page of testTimeline.
func (o *office) testCSVHasAllPages(t *testing.T) {
	o.answer(t, "audit/accesses.*cursor=older", api.AccessPage{
		Accesses: []api.AuditedAccess{{Subject: "oldest"}},
		Notices:  []api.SearchNotice{{Text: "no response from gw-2", Incomplete: true}},
	})

	got := o.download(t, "accesses-incomplete.csv")
	if !regexp.MustCompile(`\noldest,.*\nerin,.*ended by .*\nmallory,.*\ngrace,.*\n$`).MatchString(got) {
		t.Errorf("want both pages, oldest first:\n%s", got)
	}
	o.Shows(t, "#accesses-notices", "gw-3 was removed", "no response from gw-2")
}

func (o *office) testTimesNameTheirZone(t *testing.T) {
	moveTo := func(zone string) {
		o.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
			_, err := cdp.Call(ctx, target, emulation.SetTimezoneOverride,
				emulation.SetTimezoneOverrideParams{TimezoneID: zone})
			return err
		}))
	}
	moveTo("America/St_Johns")
	defer moveTo("")

	winter := time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC)
	o.answer(t, "audit/accesses", api.AccessPage{Accesses: []api.AuditedAccess{{From: winter, To: winter.AddDate(0, 6, 0)}}})
	if got := o.download(t, "accesses.csv"); !strings.Contains(got, "2026-01-10T08:30:00-03:30,2026-07-10T09:30:00-02:30") {
		t.Errorf("wrong times:\n%s", got)
	}
	o.Shows(t, "#accesses", "08:30:00 UTC-3:30", "09:30:00 UTC-2:30")
	o.Eval(t, `document.dispatchEvent(new Event("visibilitychange"))`)
	o.Shows(t, "#accesses-form .zone", "Time zone: America/St_Johns")
	o.look(t, "zone")
}
