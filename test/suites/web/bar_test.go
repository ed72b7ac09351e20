// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const (
	bodyText = "document.body.innerText"
	theBar   = "document.getElementById('curfew-bar')?.shadowRoot"
	barText  = theBar + "?.textContent ?? 'no bar'"
)

// pressInBar clicks the link of the bar with the pointer, and returns the new tab when it shows the provider.
func pressInBar(t *testing.T, b *sso.Tab, label string) *sso.Tab {
	t.Helper()
	b.ToFront(t)
	b.Await(t, theBar+"?.querySelector('a').textContent", label)
	known := map[target.ID]bool{}
	for _, info := range b.Targets(t) {
		known[info.TargetID] = true
	}
	var x, y float64
	at := b.Eval(t, "(r => `${r.x + r.width / 2} ${r.y + r.height / 2}`)("+theBar+
		".querySelector('a').getBoundingClientRect())")
	kit.Must(fmt.Sscan(at, &x, &y))(t)
	b.Do(t, chromedp.MouseClickXY(x, y))
	var opened target.ID
	harness.Eventually(t, "a new tab", func() error {
		for _, info := range b.Targets(t) {
			// Attaching to a tab fails while it navigates.
			if !known[info.TargetID] && strings.Contains(info.URL, "/interaction/") && info.Title == "Sign-in" {
				opened = info.TargetID
				return nil
			}
		}
		return fmt.Errorf("none after a click at %s", at)
	})
	return b.Child(t, chromedp.WithTargetID(opened))
}

// keepTyping presses a key twice a second, until stop is called or the test ends.
func keepTyping(t *testing.T, b *sso.Tab) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var typing sync.WaitGroup
	typing.Go(func() {
		for tick := time.Tick(time.Second / 2); ctx.Err() == nil; <-tick {
			if _, err := sso.Run(b, chromedp.KeyEvent("a")); err != nil {
				t.Errorf("press a key: %v", err)
				return
			}
		}
	})
	stop = func() { cancel(); typing.Wait() }
	t.Cleanup(stop)
	return stop
}
