// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/internal/chromium"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

// site returns the URL of a page of the application NAME.curfew.test.
func (d *deployment) site(name, path string) string {
	_, port, _ := net.SplitHostPort(d.agent.Gateway)
	return "https://" + name + ".curfew.test:" + port + path
}

// browser starts a Chromium that trusts the agent.
func (d *deployment) browser(t *testing.T) *tab {
	t.Helper()
	return launchChromium(t, chromium.SPKI(t, d.agent.Gateway, d.agent.Roots(t)))
}

// newTab opens an empty tab in the same window. It hides the others.
func (b *tab) newTab(t *testing.T) *tab {
	t.Helper()
	return b.child(t, chromedp.WithNewWindow(false))
}

func (b *tab) child(t *testing.T, option chromedp.ContextOption) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx, option)
	t.Cleanup(cancel)
	next := &tab{ctx: ctx}
	if err := chromedp.Listen(ctx, next.record); err != nil {
		t.Fatal(err)
	}
	return next
}

// visit begins to load a page, and does not wait for it.
func (b *tab) visit(t *testing.T, link string) {
	t.Helper()
	b.eval(t, fmt.Sprintf("setTimeout(() => location.href = %q), ''", link))
}

func (b *tab) toFront(t *testing.T) {
	t.Helper()
	b.do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, page.BringToFront, struct{}{})
		return err
	}))
}

// eval returns the value of an expression or promise as text.
func (b *tab) eval(t *testing.T, expression string) string {
	t.Helper()
	text, err := b.tryEval(expression)
	if err != nil {
		t.Fatalf("%.200s: %v", expression, err)
	}
	return text
}

func (b *tab) tryEval(expression string) (string, error) {
	return run(b, chromedp.Evaluate[string]("(async () => String(await ("+expression+")))()", chromedp.EvalAwaitPromise))
}

// await waits until the value of an expression has a text. It also works in hidden tabs, and across page loads.
func (b *tab) await(t *testing.T, expression, want string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%.80q in %s", want, expression), func() error {
		got, err := b.tryEval(expression)
		if err == nil && !strings.Contains(got, want) {
			at, _ := b.tryEval("location.href.slice(0, 200) + ' ' + document.body?.innerText.slice(0, 300)")
			err = fmt.Errorf("it is %.300q, at %s", got, at)
		}
		return err
	})
}

const (
	bodyText = "document.body.innerText"
	theBar   = "document.getElementById('curfew-bar')?.shadowRoot"
	barText  = theBar + "?.textContent ?? 'no bar'"
)

// pressInBar clicks the link of the bar with the pointer, and returns the new tab when it shows the provider.
func (b *tab) pressInBar(t *testing.T, label string) *tab {
	t.Helper()
	b.toFront(t)
	b.await(t, theBar+"?.querySelector('a').textContent", label)
	known := map[target.ID]bool{}
	for _, info := range b.targets(t) {
		known[info.TargetID] = true
	}
	var x, y float64
	at := b.eval(t, "(r => `${r.x + r.width / 2} ${r.y + r.height / 2}`)("+theBar+
		".querySelector('a').getBoundingClientRect())")
	if _, err := fmt.Sscan(at, &x, &y); err != nil {
		t.Fatal(err)
	}
	b.do(t, chromedp.MouseClickXY(x, y))
	var opened target.ID
	harness.Eventually(t, "a new tab", func() error {
		for _, info := range b.targets(t) {
			// Attaching to a tab fails while it navigates.
			if !known[info.TargetID] && strings.Contains(info.URL, "/interaction/") && info.Title == "Sign-in" {
				opened = info.TargetID
				return nil
			}
		}
		return fmt.Errorf("none after a click at %s", at)
	})
	return b.child(t, chromedp.WithTargetID(opened))
}

func (b *tab) targets(t *testing.T) []*target.Info {
	t.Helper()
	list, err := chromedp.Targets(b.ctx)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// passProvider answers the provider's forms until the tab has left them. It returns how often it entered the password.
func (b *tab) passProvider(t *testing.T, d *deployment, user string) (passwords int) {
	t.Helper()
	b.await(t, "location.origin", d.provider.Issuer)
	const answer = `(() => {
		if (location.origin != %q) return location.pathname.match(/^.(callback|.curfew.(enter|sign))/) ? "wait" : "left";
		const form = document.querySelector("form");
		if (document.readyState != "complete" || !form || form.dataset.sent) return "wait";
		form.dataset.sent = true;
		if (form.password) [form.login.value, form.password.value] = [%q, "any"];
		setTimeout(() => form.requestSubmit());
		return form.password ? "password" : "consent";
	})()`
	harness.Eventually(t, "the provider's last form", func() error {
		did, err := b.tryEval(fmt.Sprintf(answer, d.provider.Issuer, user))
		if did == "password" {
			passwords++
		}
		if err == nil && did != "left" {
			err = fmt.Errorf("the last step was %q", did)
		}
		return err
	})
	return passwords
}

// keepTyping presses a key twice a second, until stop is called or the test ends.
func (b *tab) keepTyping(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var typing sync.WaitGroup
	typing.Go(func() {
		for tick := time.Tick(time.Second / 2); ctx.Err() == nil; <-tick {
			if _, err := run(b, chromedp.KeyEvent("a")); err != nil {
				t.Errorf("press a key: %v", err)
				return
			}
		}
	})
	stop = func() { cancel(); typing.Wait() }
	t.Cleanup(stop)
	return stop
}
