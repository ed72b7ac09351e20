// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// checkLastPage waits for the last page of a sign-in and checks its texts. The page must follow both colour schemes, load nothing else and
// have a content security policy that blocks injected elements.
func checkLastPage(t testing.TB, b *sso.Tab, name string, at *regexp.Regexp, texts ...string) {
	t.Helper()
	shown := text(t, b, at)
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Errorf("the page at %s shows %q, want %q in it", at, shown, text)
		}
	}
	if red, _, _, _ := b.Screenshot(t, name, "light").At(0, 0).RGBA(); red < 0xc000 {
		t.Errorf("light scheme: red is %#x in the corner", red)
	}
	if red, _, _, _ := b.Screenshot(t, name, "dark").At(0, 0).RGBA(); red > 0x4000 {
		t.Errorf("dark scheme: red is %#x in the corner", red)
	}
	checkSelfContained(t, b, at)
	checkPolicy(t, b)
}

// text waits until a page has loaded and returns its visible text.
func text(t testing.TB, b *sso.Tab, at *regexp.Regexp) string {
	t.Helper()
	type state struct {
		URL   string `json:"url"`
		State string `json:"state"`
		Text  string `json:"text"`
	}
	var page state
	harness.Eventually(t, "a page at "+at.String(), func() (err error) {
		page, err = sso.Run(b, chromedp.Evaluate[state]("({url: location.href, state: document.readyState, text: document.body?.innerText ?? ''})"))
		if err == nil && (page.State != "complete" || !at.MatchString(page.URL)) {
			err = fmt.Errorf("the tab shows %q", page)
		}
		return err
	})
	return page.Text
}

// checkSelfContained checks that the page has no scripts, caused no request but its own, and wrote nothing to the console. Call it before
// the test changes the page.
func checkSelfContained(t testing.TB, b *sso.Tab, at *regexp.Regexp) {
	t.Helper()
	if scripts, err := sso.Run(b, chromedp.Evaluate[int]("document.scripts.length")); err != nil || scripts != 0 {
		t.Errorf("%d scripts on the page, %v", scripts, err)
	}
	events := b.Recorded()
	var page cdp.LoaderID // of the last visit
	for _, event := range events {
		if e, ok := event.(*network.EventRequestWillBeSent); ok && e.Type == network.ResourceTypeDocument && at.MatchString(e.DocumentURL) {
			page = e.LoaderID
		}
	}
	requests := 0 // a redirect that leads to the page has the same LoaderID
	for _, event := range events {
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			if e.LoaderID != page || !at.MatchString(e.DocumentURL) {
				continue // events of the page before can come late
			}
			if requests++; requests > 1 {
				t.Errorf("the page requests more: %s %s", e.Type, e.Request.URL)
			}
		case *log.EventEntryAdded:
			// The case above counts failed requests. Status 403 of the page itself is right.
			if requests > 0 && e.Entry.Source != log.EntrySourceNetwork {
				t.Errorf("the console shows: %+v", e.Entry)
			}
		case *runtime.EventExceptionThrown:
			if requests > 0 {
				t.Errorf("exception on the page: %+v", e.ExceptionDetails)
			}
		case *runtime.EventConsoleAPICalled:
			if requests > 0 {
				t.Errorf("the page writes to the console: %+v", e)
			}
		}
	}
	if requests != 1 {
		t.Errorf("%d requests for the page", requests)
	}
}

// checkPolicy adds a script and an external image to the page, as an attacker would. The policy must block both.
func checkPolicy(t testing.TB, b *sso.Tab) {
	t.Helper()
	violated, err := sso.Run(b, chromedp.Evaluate[[]string](`new Promise(resolve => {
		const seen = [];
		document.addEventListener('securitypolicyviolation', e => {
			seen.push(e.effectiveDirective);
			if (seen.length == 2) resolve(seen.sort());
		});
		const script = document.createElement('script');
		script.textContent = 'window.ran = true';
		const image = document.createElement('img');
		image.src = 'https://127.0.0.1/elsewhere.png';
		document.body.append(script, image);
		if (window.ran) resolve(['the script ran']);
		image.onload = () => resolve(['the image loaded']);
	})`, chromedp.EvalAwaitPromise))
	if got := strings.Join(violated, " "); err != nil || got != "img-src script-src-elem" {
		t.Errorf("violations of the policy: %q, %v", got, err)
	}
}
