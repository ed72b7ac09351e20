// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// subjectHeader tells the provider who has typed a password.
const subjectHeader = "X-Subject"

// provider is an OpenID provider with TLS and opaque subjects. It checks the client's secret and redirect URL.
type provider struct {
	*fakeprovider.Provider
	t *testing.T

	secret    atomic.Value // a string
	redirects sync.Map     // the registered URLs
	names     sync.Map     // by subject
	grants    sync.Map     // by code, which is also the refresh token
}

type grant struct {
	subject, nonce string
	time           time.Time
}

func (s *site) startProvider() *provider {
	p := &provider{Provider: fakeprovider.Start(s.t), t: s.t}
	p.URL = "https://" + providerName
	p.Token = p.serveToken
	s.setDNS(providerName, s.net.SwitchAddr())

	mux := http.NewServeMux()
	mux.Handle("/", p.Server.Config.Handler)
	mux.HandleFunc("/auth", p.serveSignIn)

	issued := s.authorities[0].For(s.t, providerName)
	pair, err := tls.X509KeyPair(issued.Full(), issued.Key)
	s.check(err)
	listener, err := s.net.Switch.Listen(s.net.SwitchAddr() + ":443")
	s.check(err)
	s.serveHTTP(tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{pair}}), mux)
	return p
}

// newSecret replaces the client's secret. The old one fails at once.
func (p *provider) newSecret() string {
	secret := strings.TrimSpace(randomID())
	p.secret.Store(secret)
	return secret
}

func (p *provider) register(redirect string) { p.redirects.Store(redirect, true) }

func (p *provider) serveSignIn(w http.ResponseWriter, r *http.Request) {
	redirect := r.FormValue("redirect_uri")
	if _, known := p.redirects.Load(redirect); !known {
		http.Error(w, "not registered: "+redirect, http.StatusBadRequest)
		return
	}

	code := strings.TrimSpace(randomID())
	p.grants.Store(code, grant{r.Header.Get(subjectHeader), r.FormValue("nonce"), time.Now()})
	answer := url.Values{"code": {code}, "state": {r.FormValue("state")}}
	http.Redirect(w, r, redirect+"?"+answer.Encode(), http.StatusFound)
}

func (p *provider) serveToken(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, secret, _ := r.BasicAuth()
	if cmp.Or(secret, r.FormValue("client_secret")) != p.secret.Load() {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error":"invalid_client"}`)
		return
	}

	code := cmp.Or(r.FormValue("code"), r.FormValue("refresh_token"))
	stored, known := p.grants.Load(code)
	if !known {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error":"invalid_grant"}`)
		return
	}

	g := stored.(grant)
	idToken := p.IDToken(p.t, g.nonce, func(claims object) {
		claims["sub"] = g.subject
		claims["preferred_username"], _ = p.names.Load(g.subject)
		claims["groups"] = []string{"staff"}
		claims["auth_time"] = g.time.Unix()
	})
	fmt.Fprint(w, fakeprovider.JSON(p.t,
		object{"token_type": "Bearer", "access_token": "access-" + code, "refresh_token": code, "id_token": idToken}))
}
