// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// Page has the steps that need only scripts, and so work in the tabs of all browsers.
type Page struct{ evaluator }

type evaluator interface {
	// tryEval returns the value of an expression or promise as text.
	tryEval(expression string) (string, error)
}

// asText returns a script whose value is a promise of an expression's value as text.
func asText(expression string) string { return "(async () => String(await (" + expression + ")))()" }

// Visit begins to load a page, and does not wait for it.
func (b Page) Visit(t *testing.T, link string) {
	t.Helper()
	b.Eval(t, fmt.Sprintf("setTimeout(() => location.href = %q), ''", link))
}

// Eval returns the value of an expression or promise as text.
func (b Page) Eval(t *testing.T, expression string) string {
	t.Helper()
	text, err := b.tryEval(expression)
	if err != nil {
		t.Fatalf("%.200s: %v", expression, err)
	}
	return text
}

// Await waits until the value of an expression has a text. It also works in hidden tabs, and across page loads.
func (b Page) Await(t *testing.T, expression, want string) {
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

// PassProvider answers the provider's forms until the tab has left them. It returns how often it entered the password.
func (b Page) PassProvider(t *testing.T, d *Deployment, user string) (passwords int) {
	t.Helper()
	b.Await(t, "location.origin", d.Provider.Issuer)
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
		did, err := b.tryEval(fmt.Sprintf(answer, d.Provider.Issuer, user))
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
