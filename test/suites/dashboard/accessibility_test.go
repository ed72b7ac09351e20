// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// checkScreenReader checks what a screen reader gets of the page: each control and column has a name, and it announces these live regions.
func checkScreenReader(t testing.TB, b *sso.Tab, regions ...string) {
	t.Helper()
	tree, err := sso.Run(b, chromedp.Action[accessibility.GetFullAXTreeResult](func(ctx context.Context, target *chromedp.Target) (accessibility.GetFullAXTreeResult, error) {
		return cdp.Call(ctx, target, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	}))
	kit.Check(t, err)
	named := []string{"button", "link", "searchbox", "textbox", "checkbox", "combobox", "table", "columnheader", "region", "dialog"}
	count := map[string]int{}
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil {
			continue
		}
		role := textOf(n.Role)
		count[role]++
		if slices.Contains(named, role) && textOf(n.Name) == "" {
			t.Errorf("a %s has no name", role)
		}
	}
	for _, role := range append(regions, "heading", "button", "link") {
		if count[role] == 0 {
			t.Errorf("the page has no %s: %v", role, count)
		}
	}
}

// textOf returns a text of the accessibility tree.
func textOf(v *accessibility.Value) string {
	if v == nil {
		return ""
	}
	return strings.Trim(string(v.Value), `"`)
}

// focused describes the element with the focus: its ID or label. It is empty if the focus is not visible.
func focused(t testing.TB, b *sso.Tab) string {
	t.Helper()
	name, err := sso.Run(b, chromedp.Evaluate[string](`(() => {
		const e = document.activeElement;
		return e.matches(":focus-visible") && getComputedStyle(e).outlineStyle !== "none" ? e.id || e.ariaLabel || e.hash || e.textContent : "";
	})()`))
	kit.Check(t, err)
	return name
}

// checkKeyboard ends no session, but does with the keyboard alone what that needs. Each place of the focus is visible. The dialog keeps the
// focus, closes with Escape, and gives the focus back.
func checkKeyboard(t testing.TB, b *sso.Tab, button string) {
	t.Helper()
	b.Do(t, chromedp.Evaluate[chromedp.Void]("document.activeElement.blur()"))
	var reached []string
	for range 40 {
		b.Do(t, chromedp.KeyEvent(kb.Tab))
		reached = append(reached, focused(t, b))
		if reached[len(reached)-1] == button {
			break
		}
	}
	for _, want := range []string{"#sessions", "#services", "#nodes", "#audit", "#events", "sign-out", "filter", "ending-soon", button} {
		if !slices.Contains(reached, want) {
			t.Fatalf("the keyboard does not reach %q, but %q", want, reached)
		}
	}
	b.Do(t, chromedp.KeyEvent(kb.Enter), chromedp.WaitVisible(chromedp.CSS("#kill-confirm:not(:disabled)")))
	for range 8 {
		b.Do(t, chromedp.KeyEvent(kb.Tab))
		inside, err := sso.Run(b, chromedp.Evaluate[bool](`document.activeElement === document.body || document.activeElement.closest("dialog") !== null`))
		if err != nil || !inside { // the body stands for the browser's own controls
			t.Errorf("the focus leaves the dialog for %q, %v", focused(t, b), err)
		}
	}
	b.Do(t, chromedp.KeyEvent(kb.Escape))
	harness.Eventually(t, "the focus to return", func() error {
		if at := focused(t, b); at != button {
			return fmt.Errorf("it is at %q", at)
		}
		return nil
	})
}
