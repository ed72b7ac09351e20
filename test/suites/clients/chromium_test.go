// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// browse ends the session of a Chromium, and returns the text of the page after the next click. Package test/suites/web tests the sign-in.
func (d *desk) browse(t *testing.T) string {
	u := d.newUser(t)
	ctx, cancel := context.WithTimeout(chromium.Launch(t, chromium.SPKI(t, d.Gateway, d.Roots(t))), 2*harness.Timeout)
	defer cancel()
	_, port, _ := net.SplitHostPort(d.web)
	site, next := "https://live.curfew.test:"+port, chromedp.CSS("#next")
	must(ctx, t, chromedp.Navigate(site+"/.curfew/keys")) // needs no session
	must(ctx, t, chromedp.Evaluate[string](fmt.Sprintf("document.cookie = %q", u.cookie()+"; Secure; Path=/")))
	must(ctx, t, chromedp.Steps(chromedp.Navigate(site), chromedp.WaitVisible(next)))
	u.kill()
	must(ctx, t, chromedp.Steps(chromedp.Click(next), chromedp.WaitVisible(chromedp.CSS("a[href*=sign-in]"))))
	return must(ctx, t, chromedp.Evaluate[string](`[...document.querySelectorAll("h1, p, a")].map(e => e.innerText).join(" / ")`))
}

// must runs an action in the browser, and returns its result.
func must[T any](ctx context.Context, t *testing.T, action chromedp.Action[T]) T {
	t.Helper()
	result := kit.Must(chromedp.Run(ctx, action))(t)
	return result
}
