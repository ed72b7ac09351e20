// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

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
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/internal/chromium"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

var pictures = flag.String("pictures", "", "write screenshots to this directory")

// tab is a tab of a headless Chromium.
type tab struct {
	ctx context.Context

	mu     sync.Mutex
	events []any // events of the browser in order: pointers to event types of cdproto
}

// launchChromium starts a Chromium with one tab, and records its events. See chromium.Launch for spki.
func launchChromium(t testing.TB, spki string) *tab {
	t.Helper()
	ctx := chromium.Launch(t, spki)
	b := &tab{ctx: ctx}
	if err := chromedp.Listen(ctx, b.record); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *tab) record(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, event)
}

// recorded returns the events so far.
func (b *tab) recorded() []any {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.events)
}

// run runs an action in the tab, with a time limit.
func run[T any](b *tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, harness.Timeout)
	defer cancel()
	return chromedp.Run(ctx, action)
}

// do runs steps of a user. Each step waits until the page allows it.
func (b *tab) do(t testing.TB, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if _, err := run(b, chromedp.Steps(steps...)); err != nil {
		t.Fatal(err)
	}
}

// screenshot takes a picture of the page in a colour scheme, light or dark, and writes it to a file in the test's artifacts.
// A blank picture fails the test.
func (b *tab) screenshot(t testing.TB, name, scheme string) image.Image {
	t.Helper()
	b.do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		return err
	}))
	shot, err := run(b, chromedp.CaptureScreenshot())
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(cmp.Or(*pictures, t.ArtifactDir()), name+"-"+scheme+".png")
	if err := os.WriteFile(path, shot, 0o600); err != nil {
		t.Fatal(err)
	}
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
