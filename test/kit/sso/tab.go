// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var pictures = flag.String("pictures", "", "write screenshots to this directory")

// Tab is a tab of a headless Chromium.
type Tab struct {
	Page
	ctx context.Context

	mu     sync.Mutex
	events []any // events of the browser in order: pointers to event types of cdproto
}

// LaunchChromium starts a Chromium with one tab, and records its events. See chromium.Launch for spki.
func LaunchChromium(t testing.TB, spki string) *Tab {
	t.Helper()
	ctx := chromium.Launch(t, spki)
	b := &Tab{ctx: ctx}
	b.Page = Page{b}
	kit.Check(t, chromedp.Listen(ctx, b.record))
	return b
}

// PressInRow finds and presses a button or link in one step, because an update of the page may replace its row.
// A mouse must be able to reach it.
func (b *Tab) PressInRow(t *testing.T, label string) {
	t.Helper()
	const press = `(button => {
		if (!button) return false;
		button.scrollIntoView({block: "center"});
		const {x, y, width, height} = button.getBoundingClientRect();
		if (!button.contains(document.elementFromPoint(x + width / 2, y + height / 2))) return false;
		button.click();
		return true;
	})(document.querySelector(%q))`
	b.Holds(t, fmt.Sprintf(press, `:is(button, a)[aria-label="`+label+`"]`))
}

// Shows waits for texts in an element. It finds and reads the element in one step, like PressInRow.
func (b *Tab) Shows(t *testing.T, element string, texts ...string) {
	t.Helper()
	read := fmt.Sprintf(`(e => e.checkVisibility() ? e.innerText : "")(document.querySelector(%q))`, element)
	harness.Eventually(t, element, func() error {
		shown, err := b.tryEval(read) // it fails while there is no such element
		for _, text := range texts {
			if err == nil && !strings.Contains(shown, text) {
				err = fmt.Errorf("it does not show %q: %s", text, shown)
			}
		}
		return err
	})
}

func (b *Tab) record(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, event)
}

// Recorded returns the events so far.
func (b *Tab) Recorded() []any {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.events)
}

// Errors returns the errors that the console has shown so far, without those about a page's missing icon.
func (b *Tab) Errors() (list []string) {
	for _, event := range b.Recorded() {
		switch e := event.(type) {
		case *log.EventEntryAdded:
			if e.Entry.Level == log.EntryLevelError && !strings.HasSuffix(e.Entry.URL, "/favicon.ico") {
				list = append(list, e.Entry.Text+" at "+e.Entry.URL)
			}
		case *runtime.EventExceptionThrown:
			list = append(list, fmt.Sprintf("%s %+v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception))
		case *runtime.EventConsoleAPICalled:
			if e.Type == "error" && len(e.Args) > 0 {
				list = append(list, cmp.Or(e.Args[0].Description, string(e.Args[0].Value)))
			}
		}
	}
	return list
}

// Run runs an action in the tab, with a time limit.
func Run[T any](b *Tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, harness.Timeout)
	defer cancel()
	return chromedp.Run(ctx, action)
}

// Do runs steps of a user. Each step waits until the page allows it.
func (b *Tab) Do(t testing.TB, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	kit.Must(Run(b, chromedp.Steps(steps...)))(t)
}

// Screenshot takes a picture of the page in a colour scheme, light or dark, and writes it to a file in the test's artifacts.
// A blank picture fails the test.
func (b *Tab) Screenshot(t testing.TB, name, scheme string) image.Image {
	t.Helper()
	b.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		return err
	}))
	shot := kit.Must(Run(b, chromedp.CaptureScreenshot()))(t)
	path := filepath.Join(cmp.Or(*pictures, t.ArtifactDir()), name+"-"+scheme+".png")
	kit.Check(t, os.WriteFile(path, shot, 0o600))
	img, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		t.Fatal(fmt.Errorf("%s: %w", path, err))
	}
	colours := map[color.Color]bool{}
	for y := range img.Bounds().Dy() {
		for x := range img.Bounds().Dx() {
			colours[img.At(x, y)] = true
		}
	}
	if len(colours) < 8 { // smooth letters have many shades
		t.Errorf("%s shows %d colours in %v", path, len(colours), img.Bounds())
	}
	return img
}

// Size sets the size of the page, for pictures.
func (b *Tab) Size(t testing.TB, width, height int64) {
	t.Helper()
	b.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: width, Height: height, DeviceScaleFactor: 1})
		return err
	}))
}

// NewTab opens an empty tab in the same window. It hides the others.
func (b *Tab) NewTab(t *testing.T) *Tab {
	t.Helper()
	return b.Child(t, chromedp.WithNewWindow(false))
}

// Child returns another tab of the same browser.
func (b *Tab) Child(t *testing.T, option chromedp.ContextOption) *Tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx, option)
	t.Cleanup(cancel)
	next := &Tab{ctx: ctx}
	next.Page = Page{next}
	kit.Check(t, chromedp.Listen(ctx, next.record))
	return next
}

// ToFront makes the tab the visible one.
func (b *Tab) ToFront(t *testing.T) {
	t.Helper()
	b.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, page.BringToFront, struct{}{})
		return err
	}))
}

func (b *Tab) tryEval(expression string) (string, error) {
	return Run(b, chromedp.Evaluate[string](asText(expression), chromedp.EvalAwaitPromise))
}

// Targets lists the tabs and workers of the browser.
func (b *Tab) Targets(t *testing.T) []*target.Info {
	t.Helper()
	list := kit.Must(chromedp.Targets(b.ctx))(t)
	return list
}

// Holds waits until an expression is true in the page. It may be a promise.
func (b *Tab) Holds(t *testing.T, expression string) {
	t.Helper()
	harness.Eventually(t, expression, func() error {
		is, err := Run(b, chromedp.Evaluate[bool]("Promise.resolve("+expression+")", chromedp.EvalAwaitPromise))
		if err == nil && !is {
			return fmt.Errorf("it is false")
		}
		return err
	})
}
