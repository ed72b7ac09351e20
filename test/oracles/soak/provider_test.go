// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// machineIssuer only names the issuer of machines' tokens. The agents read its keys from a file.
const machineIssuer = "https://machines" + domain

// provider signs in everybody, and confirms every session.
type provider struct {
	*fakeprovider.Provider
	t         *testing.T
	keysFile  string
	down      atomic.Bool
	refreshes atomic.Int64
}

func startProvider(t *testing.T) *provider {
	p := &provider{Provider: fakeprovider.Start(t), t: t, keysFile: filepath.Join(t.TempDir(), "keys.json")}
	p.Token = p.serveToken
	kit.Check(t, os.WriteFile(p.keysFile, jwt.Set(p.Key), 0o600))
	return p
}

// addTap lets the agent on a host reach the provider. During an outage, each request loses its connection.
func (p *provider) addTap(t *testing.T, host *network.Host, node int) {
	addr := p.Listener.Addr().String()
	listenOn(t, host, addr, func(c net.Conn) { forward(c, addr, node, p, io.Discard) })
}

// Write fails during an outage.
func (p *provider) Write(b []byte) (int, error) {
	if p.down.Load() {
		return 0, net.ErrClosed
	}
	return len(b), nil
}

// authorize returns the address to which the provider sends a browser back. The code has all that serveToken needs.
func (p *provider) authorize(request url.Values, subject string) string {
	code := url.Values{"sub": {subject}, "nonce": {request.Get("nonce")}}.Encode()
	return request.Get("redirect_uri") + "?" + url.Values{"code": {code}, "state": {request.Get("state")}}.Encode()
}

func (p *provider) serveToken(w http.ResponseWriter, r *http.Request) {
	answer := fakeprovider.Object{"access_token": "access", "token_type": "Bearer"}
	if r.PostFormValue("grant_type") == "refresh_token" {
		p.refreshes.Add(1)
	} else {
		code, _ := url.ParseQuery(r.PostFormValue("code")) // the agent refuses a token without a subject
		answer["refresh_token"] = "refresh-" + code.Get("sub")
		answer["id_token"] = p.IDToken(p.t, code.Get("nonce"), func(claims fakeprovider.Object) {
			claims["sub"], claims["groups"] = code.Get("sub"), []string{groupOf(code.Get("sub"))}
			claims["auth_time"] = claims["iat"]
		})
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the agent may be gone
}

// groupOf returns a group that has only this user.
func groupOf(subject string) string { return "group-of-" + subject }

// machineToken returns a token whose session ends with it.
func (p *provider) machineToken(subject string, expires time.Time) string {
	return p.Sign(p.t, fakeprovider.Object{"iss": machineIssuer, "aud": "gateway", "sub": subject,
		"iat": time.Now().Unix(), "exp": expires.Unix()})
}
