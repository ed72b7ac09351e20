// SPDX-License-Identifier: Apache-2.0

//go:build unix

package glewlwyd

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/cookiejar"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

const loginPage = "login.html"

// Browser is a user's browser, which keeps its cookies. The provider's page is a script, so it makes that script's calls.
type Browser struct {
	Passwords int // how often the user has entered it

	provider *Provider
	user     string
	client   *http.Client
}

// NewBrowser returns a browser without cookies. It trusts roots for https pages.
func (p *Provider) NewBrowser(user string, roots *x509.CertPool) *Browser {
	return &Browser{provider: p, user: user, client: newClient(roots)}
}

func newClient(roots *x509.CertPool) *http.Client {
	jar, _ := cookiejar.New(nil) // returns no error
	return &http.Client{Jar: jar, Timeout: 30 * time.Second,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}

// Visit follows a link, and signs in whenever it leads to the provider's page.
func (b *Browser) Visit(t testing.TB, link string) {
	t.Helper()
	for range 5 {
		resp := kit.Must(b.client.Get(link))(t)
		kit.Check(t, resp.Body.Close())
		if resp.Request.URL.Path != "/"+loginPage {
			return
		}

		asked := resp.Request.URL.Query()
		if b.Passwords == 0 || asked.Get("prompt") == "login" || asked.Has("refresh_login") {
			b.Passwords++
			b.provider.call(t, b.client, http.MethodPost, "auth/", object{"username": b.user, "password": "any"})
		}
		b.provider.call(t, b.client, http.MethodPut, "auth/grant/"+asked.Get("client_id"), object{"scope": "openid"})
		link = asked.Get("callback_url") + "&g_continue"
	}
	t.Fatal("the browser is sent to the provider again and again")
}
