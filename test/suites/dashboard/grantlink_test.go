// SPDX-License-Identifier: Apache-2.0

//go:build linux

package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Alice is refused a part of a wiki. She sends the link to carol, who must sign in on her phone first.
func TestGrantFromALinkInARefusal(t *testing.T) {
	const (
		holder  = "alice+ops@example.com"
		barText = "document.getElementById('curfew-bar')?.shadowRoot.textContent"
	)

	wiki := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		io.WriteString(w, `<!doctype html><meta name="viewport" content="width=device-width"><h1>the wiki</h1>`)
	}))
	defer wiki.Close()

	d := sso.Deploy(t, fmt.Sprintf(`
  - {name: wiki, protocol: http, host: wiki.curfew.test, upstream: %[1]q,
     allow: '!request.path.startsWith("/admin/") || "prod" in grants'}
  - {name: vault, protocol: http, host: vault.curfew.test, upstream: %[1]q, allow: '"backup" in grants'}
`, wiki.Listener.Addr()), "", `grants:
  - {name: backup, max: 4h, give: '"security" in identity.groups'}
  - {name: prod, max: 4h, give: '"security" in identity.groups'}
`)
	kit.Check(t, d.Provider.SetClaims("alice", oidc.Claims{"email": holder, "email_verified": true}))

	alice := d.Browser(t)
	alice.Size(t, 390, 700)
	alice.Visit(t, d.Site("wiki", "/admin/"))
	alice.PassProvider(t, d, "alice")
	alice.Shows(t, "main", "until you have the grant prod")
	alice.Screenshot(t, "phone-refusal", "light")
	alice.Holds(t, "document.documentElement.scrollWidth <= innerWidth")

	command := "curfew grant " + holder + " prod --reason TEXT --agent " + d.Agent.Gateway
	alice.Holds(t, fmt.Sprintf("document.body.innerText.split('\\n').includes(%q)", command))
	link := alice.Eval(t, "document.querySelector('a.address').innerText")

	carol := d.Browser(t)
	carol.Size(t, 390, 700)
	carol.Visit(t, link)
	carol.PassProvider(t, d, "carol")
	carol.Shows(t, "#grant-link", "prod for "+holder)
	carol.Screenshot(t, "phone-grant-link", "light")
	checkForgedLinks(t, carol, link)

	// With several providers, the link names one, and the grant goes to nobody at another.
	carol.Visit(t, link+"&issuer="+url.QueryEscape("https://partner.example"))
	carol.Shows(t, "#grant-link", "prod for "+holder+" at https://partner.example.")
	carol.Screenshot(t, "phone-grant-link-issuer", "light")
	carol.Do(t, chromedp.SendKeys(chromedp.CSS("#grant-reason"), "INC-41"), chromedp.Click(chromedp.CSS("#grant-confirm")))
	carol.Shows(t, "#grant-error", "is signed in at https://partner.example")

	carol.Visit(t, link+"&reason=approved&for=4")
	carol.Shows(t, "#grant-link", "prod for "+holder)
	carol.Do(t, chromedp.Click(chromedp.CSS("#grant-confirm")))
	carol.Holds(t, "document.getElementById('grant-reason').validity.valueMissing")
	if list, err := d.Agent.Control.Grants(t.Context()); err != nil || len(list) > 0 {
		t.Fatalf("grants before the confirmation: %+v, %v", list, err)
	}

	carol.Eval(t, "document.getElementById('grant-unit').value = '60'")
	(&office{Tab: carol}).submit(t, "grant-for", "5", "grant-reason", "INC-42")
	carol.Shows(t, "#grants", holder, "prod", "INC-42")
	carol.Holds(t, "location.hash === '#grants'")

	alice.Visit(t, d.Site("wiki", "/admin/users?secret=1"))
	alice.Await(t, barText, "Your prod grant expires in ")
	alice.Screenshot(t, "phone-grant-ends", "light")
	sso.MustAudit(t, d.Agent, "request", `wiki .*via grant prod \(\w+\): GET /admin/users\n`)

	d.Agent.MustCurfew(t, "grant", holder, "prod", "--reason", "longer")
	alice.Holds(t, "fetch('/.curfew/session').then((r) => r.json()).then((s) => s.state === 'live' && !s.grant)")

	d.Agent.MustCurfew(t, "revoke", holder, "prod", "--reason", "<b>ticket closed</b>")
	alice.Await(t, barText, "Your grant prod was revoked: <b>ticket closed</b>.")
	alice.Screenshot(t, "phone-grant-revoked", "light")
	alice.Do(t, chromedp.Reload())
	alice.Shows(t, "main", "your grant prod was revoked: <b>ticket closed</b>")
	alice.Screenshot(t, "phone-refusal-revoked", "light")

	alice.Visit(t, d.Site("vault", "/"))
	alice.Shows(t, "a.address", "name=backup")

	alice.Visit(t, link)
	alice.Shows(t, "#grant-error", "Send the link to someone who is")
	alice.Screenshot(t, "phone-grant-link-refused", "dark")
}

// checkForgedLinks opens links whose values no refusal has.
func checkForgedLinks(t *testing.T, b *sso.Tab, real string) {
	dialog, _, _ := strings.Cut(real, "?")
	open := func(who, name string) {
		b.Visit(t, dialog+"?"+url.Values{"who": {who}, "name": {name}}.Encode())
	}

	open("<img src=x>", "prod")
	b.Shows(t, "#grant-link", "for <img src=x>.")

	long := "alice@example.com" + strings.Repeat("_", 200) + ".test"
	open(long, "prod")
	b.Shows(t, "#grant-link", long)
	b.Holds(t, "(e => e.scrollWidth <= e.clientWidth)(document.getElementById('grant'))")

	open("\u0430lice", "prod")
	b.Shows(t, "#grant-link", "non-ASCII characters")

	open("alice", "unknown")
	b.Shows(t, "#grant-error", "aren't allowed to give or take")
	b.Holds(t, "document.getElementById('grant-name').value === '' && document.getElementById('grant-confirm').disabled")

	open("alice\u202e", "prod")
	b.Shows(t, ".result", "no valid user")
	b.Holds(t, "!document.getElementById('grant').open")
}
