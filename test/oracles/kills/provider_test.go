// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

const machineIssuer = "https://machines.localhost"

// grant is an authentication. Codes and refresh tokens are grants in JSON, so the provider stores none.
type grant struct {
	Subject, Nonce, ACR string
	Named               bool
	AuthTime            int64 // zero: the link did not ask for it
}

// provider is an OpenID provider that gives only what a link asks for.
type provider struct {
	*fakeprovider.Provider
	accounts sync.Map // by subject
}

type account struct {
	address string
	groups  []string
}

func startProvider(t *testing.T) *provider {
	p := &provider{Provider: fakeprovider.Start(t)}
	p.Token = func(w http.ResponseWriter, r *http.Request) {
		var g grant
		text, err := hex.DecodeString(r.FormValue("code") + r.FormValue("refresh_token"))
		if err := errors.Join(err, json.Unmarshal(text, &g)); err != nil {
			t.Errorf("token request: %v", err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, fakeprovider.JSON(t, fakeprovider.Object{"token_type": "Bearer", "access_token": "access-" + g.Nonce,
			"refresh_token": hex.EncodeToString(text), "id_token": p.idToken(t, g)}))
	}
	return p
}

func (p *provider) idToken(t *testing.T, g grant) string {
	stored, _ := p.accounts.Load(g.Subject)
	a := stored.(account)
	return p.IDToken(t, g.Nonce, func(c fakeprovider.Object) {
		c["sub"], c["acr"], c["groups"] = g.Subject, g.ACR, a.groups
		if g.Named {
			c["email"], c["email_verified"] = a.address, true
		}
		if g.AuthTime != 0 {
			c["auth_time"] = g.AuthTime
		}
	})
}

// visitor is somebody at the provider's page.
type visitor struct {
	subject  string
	groups   []string  // of a machine
	nameless bool      // takes the scopes for names out of the link
	timeless bool      // takes max_age out of the link
	cookie   time.Time // has no password, only a cookie or a token from this time; zero: has the password
}

func (v visitor) authenticated() int64 { return cmp.Or(v.cookie, time.Now()).Unix() }

// answer returns where the provider sends a visitor who has opened a link.
func (v visitor) answer(t *testing.T, link url.Values) string {
	g := grant{Subject: v.subject, Nonce: link.Get("nonce"), ACR: cmp.Or(link.Get("acr_values"), "password"),
		Named: !v.nameless}
	if link.Has("max_age") && !v.timeless {
		g.AuthTime = v.authenticated()
	}
	code := hex.EncodeToString([]byte(fakeprovider.JSON(t, g)))
	return link.Get("redirect_uri") + "?" + url.Values{"state": link["state"], "code": {code}}.Encode()
}

func (p *provider) machineToken(t *testing.T, v visitor) string {
	return p.Sign(t, fakeprovider.Object{"iss": machineIssuer, "aud": "gateway", "sub": v.subject, "jti": rand.Text(),
		"iat": v.authenticated(), "exp": time.Now().Add(time.Hour).Unix(), "groups": append([]string{}, v.groups...)})
}

func (p *provider) logoutToken(t *testing.T, subject string) string {
	c := p.Claims()
	c["sub"], c["jti"] = subject, rand.Text()
	c["events"] = fakeprovider.Object{"http://schemas.openid.net/event/backchannel-logout": fakeprovider.Object{}}
	return p.Sign(t, c)
}
