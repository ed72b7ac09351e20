// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Package glewlwyd runs a real OpenID provider for tests: Glewlwyd, from Debian, with a database of its own in SQLite.
// It listens only on loopback.
package glewlwyd

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const schema = "/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3"

const settings = `port=%d
bind_address="127.0.0.1"
external_url=%q
login_url=%q
api_prefix="api"
log_mode="console"
log_level="WARNING"
cookie_secure=0
user_module_path="/usr/lib/glewlwyd/user"
client_module_path="/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="/usr/lib/glewlwyd/scheme"
plugin_module_path="/usr/lib/glewlwyd/plugin"
database={type="sqlite3"; path=%q;}
`

type object = map[string]any

// Provider is a running server.
type Provider struct {
	Issuer string
	url    string
	admin  *http.Client
}

// Start runs a server with one client and without users, until the test ends.
func Start(t testing.TB, clientID, secret, redirectURL string) *Provider {
	t.Helper()
	peers.Need(t, "glewlwyd", "sqlite3")
	port := peers.FreePort(t)
	address := fmt.Sprintf("127.0.0.1:%d", port)
	p := &Provider{Issuer: "http://" + address + "/api/oidc", url: "http://" + address, admin: newClient(nil)}

	dir := t.TempDir()
	database := filepath.Join(dir, "glewlwyd.db")
	file := filepath.Join(dir, "glewlwyd.conf")
	kit.Check(t, exec.Command("sqlite3", database, "pragma synchronous=off", ".read "+schema).Run())
	kit.Check(t, os.WriteFile(file, fmt.Appendf(nil, settings, port, p.url, loginPage, database), 0o600))
	peers.Start(t, exec.Command("glewlwyd", "-c", file)).WaitDial(t, address)

	key := kit.Must(rsa.GenerateKey(rand.Reader, 2048))(t)
	public := kit.Must(x509.MarshalPKIXPublicKey(&key.PublicKey))(t)

	p.call(t, p.admin, http.MethodPost, "auth/", object{"username": "admin", "password": "password"}) // as in the schema
	p.call(t, p.admin, http.MethodPost, "mod/plugin/", object{"module": "oidc", "name": "oidc", "parameters": object{
		"iss": p.Issuer, "jwt-type": "rsa", "jwt-key-size": "256",
		"key": armour("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), "cert": armour("PUBLIC KEY", public),
		"auth-type-code-enabled": true, "auth-type-refresh-enabled": true, "pkce-allowed": true,
		"access-token-duration": 3600, "refresh-token-duration": 86400, // without these, userinfo refuses all tokens
		"email-claim": "mandatory", "allowed-scope": []string{"openid"},
	}})
	p.call(t, p.admin, http.MethodPost, "client/", object{
		"client_id": clientID, "confidential": true, "client_secret": secret, "redirect_uri": []string{redirectURL},
		"authorization_type": []string{"code", "refresh_token"}, "scope": []string{},
		"token_endpoint_auth_method": []string{"client_secret_basic"},
	})
	return p
}

// AddUser adds a user with the address NAME@example.com and the password "any".
func (p *Provider) AddUser(t testing.TB, name string) {
	t.Helper()
	p.call(t, p.admin, http.MethodPost, "user/",
		object{"username": name, "password": "any", "email": name + "@example.com", "scope": []string{"openid"}})
}

func (p *Provider) call(t testing.TB, as *http.Client, method, path string, body object) {
	t.Helper()
	data := kit.Must(json.Marshal(body))(t)
	req, err := http.NewRequestWithContext(t.Context(), method, p.url+"/api/"+path, bytes.NewReader(data))
	kit.Check(t, err)
	req.Header.Set("Content-Type", "application/json")

	resp := kit.Must(as.Do(req))(t)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s", method, path, resp.Status)
	}
}

func armour(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}
