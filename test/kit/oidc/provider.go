// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Package oidc runs a real, certified OpenID provider (npm's oidc-provider) for tests, and simulates a user's browser. It listens only on
// loopback.
package oidc

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// startTime limits the installation and the start of the provider.
const startTime = 2 * time.Minute

// Claims are the provider's claims about a user.
type Claims map[string]any

// Client is the metadata of a relying party (OpenID Connect Dynamic Client Registration 1.0, section 2).
type Client map[string]any

// Options configure the provider. The zero value has no clients and no users.
type Options struct {
	Port    int    // 0: a free port
	Issuer  string // empty: the address of the provider
	Clients []Client
	Users   map[string]Claims
	TTL     map[string]int // lifetimes in seconds, by model name: IdToken, RefreshToken, ...
	// Plain gives users opaque subjects, and leaves the rotation of refresh tokens to the provider's default rule.
	Plain bool
	// OnlyUserInfo leaves the groups out of ID tokens.
	OnlyUserInfo bool
	// On calls the function that starts the provider, for example on another host. nil: on this host.
	On func(func() error) error
}

// WebClient returns a confidential client with refresh tokens.
func WebClient(id, secret string, redirects ...string) Client {
	return Client{
		"client_id": id, "client_secret": secret, "redirect_uris": redirects,
		"grant_types": []string{"authorization_code", "refresh_token"},
	}
}

// WithBackChannel makes the provider send logout tokens to uri.
func (c Client) WithBackChannel(uri string) Client {
	c["backchannel_logout_uri"], c["backchannel_logout_session_required"] = uri, true
	return c
}

// WithDevice allows the device flow (RFC 8628).
func (c Client) WithDevice() Client {
	c["grant_types"] = append(c["grant_types"].([]string), "urn:ietf:params:oauth:grant-type:device_code")
	return c
}

// MachineClient returns a client that gets access tokens for its own credentials.
func MachineClient(id, secret string) Client {
	return Client{"client_id": id, "client_secret": secret, "grant_types": []string{"client_credentials"},
		"redirect_uris": []string{}, "response_types": []string{}}
}

// Provider is a running provider.
type Provider struct {
	Issuer string
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader
}

// Start runs a provider until the test ends. It needs node and npm: see kit.Unavailable.
func Start(t testing.TB, o Options) *Provider {
	t.Helper()
	dir := kit.Source(t, "test/kit/oidc")
	peers.InstallNPM(t, dir)
	config, err := json.Marshal(map[string]any{
		"port": o.Port, "issuer": o.Issuer, "clients": orEmpty(o.Clients), "users": o.Users, "ttl": o.TTL,
		"plain": o.Plain, "onlyUserInfo": o.OnlyUserInfo,
	})
	if err != nil {
		t.Fatalf("encode provider options: %v", err)
	}
	cmd := exec.Command("node", filepath.Join(dir, "server.mjs"), string(config))
	cmd.Env = append(os.Environ(), "NODE_NO_WARNINGS=1", "NODE_TLS_REJECT_UNAUTHORIZED=0") // agents have self-signed certificates
	cmd.Env = append(cmd.Env, "NODE_EXTRA_CA_CERTS=")                                      // so it need not load any authority
	log := &tail{}
	cmd.Stderr = log
	stdin := kit.Must(cmd.StdinPipe())(t)
	stdout := kit.Must(cmd.StdoutPipe())(t)
	start := cmd.Start
	if o.On != nil {
		start = func() error { return o.On(cmd.Start) }
	}
	if err := start(); err != nil {
		t.Fatalf("start node: %v", err)
	}
	p := &Provider{cmd: cmd, stdin: stdin, stdout: bufio.NewReader(stdout)}
	t.Cleanup(func() {
		p.Stop()
		if t.Failed() {
			t.Logf("standard error of the provider:\n%s", log)
		}
	})
	p.Issuer = readIssuer(t, p.stdout, log)
	return p
}

func orEmpty(c []Client) []Client {
	if c == nil {
		return []Client{}
	}
	return c
}

func readIssuer(t testing.TB, stdout *bufio.Reader, log *tail) string {
	t.Helper()
	line := make(chan string, 1)
	go func() {
		s, _ := stdout.ReadString('\n') // readIssuer fails for an empty line
		line <- s
	}()
	var ready struct{ Issuer string }
	select {
	case s := <-line:
		if err := json.Unmarshal([]byte(s), &ready); err != nil {
			t.Fatalf("provider did not start: %v\n%s", err, log)
		}
	case <-time.After(startTime):
		t.Fatalf("provider is not ready after %v\n%s", startTime, log)
	}
	return ready.Issuer
}

// SetClaims changes the claims of a user.
func (p *Provider) SetClaims(user string, c Claims) error {
	_, err := p.administer(map[string]any{"claims": map[string]Claims{user: c}})
	return err
}

// RevokeGrants revokes all grants of a user, as an administrator does. The provider notifies no one.
func (p *Provider) RevokeGrants(user string) error {
	_, err := p.administer(map[string]any{"revoke": user})
	return err
}

// Disable removes the account of a user. The provider notifies no one.
func (p *Provider) Disable(user string) error {
	_, err := p.administer(map[string]any{"disable": user})
	return err
}

// Tokens returns all tokens that the provider has issued.
func (p *Provider) Tokens() ([]string, error) { return p.administer(map[string]any{}) }

// administer is not safe for concurrent use.
func (p *Provider) administer(order any) ([]string, error) {
	if err := json.NewEncoder(p.stdin).Encode(order); err != nil {
		return nil, fmt.Errorf("administer the provider: %w", err)
	}
	var line []byte
	for !bytes.HasPrefix(line, []byte("{")) { // skips notices
		var err error
		if line, err = p.stdout.ReadBytes('\n'); err != nil {
			return nil, fmt.Errorf("administer the provider: %w", err)
		}
	}
	var said struct{ Tokens []string }
	if err := json.Unmarshal(line, &said); err != nil {
		return nil, fmt.Errorf("administer the provider: %w", err)
	}
	return said.Tokens, nil
}

// Stop ends the provider. Further calls do nothing.
func (p *Provider) Stop() {
	_ = p.stdin.Close()
	_ = p.cmd.Process.Kill() // it may have exited
	_ = p.cmd.Wait()
}

// Refresh uses a refresh token at the provider and returns the provider's error code, or "".
func (p *Provider) Refresh(ctx context.Context, clientID, secret, token string) (string, error) {
	form := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {token}}
	a, err := p.post(ctx, "/token", clientID, secret, form)
	return a.Error, err
}

// MachineToken returns an access token (RFC 9068) for an audience. The client must be a MachineClient.
func (p *Provider) MachineToken(ctx context.Context, clientID, secret, audience string) (string, error) {
	a, err := p.post(ctx, "/token", clientID, secret, url.Values{"grant_type": {"client_credentials"}, "resource": {audience}})
	if err == nil && a.AccessToken == "" {
		err = fmt.Errorf("no token: the provider answered %q", a.Error)
	}
	return a.AccessToken, err
}

// Active reports whether a token is valid (RFC 7662). Unlike Refresh, it does not use the token up.
func (p *Provider) Active(ctx context.Context, clientID, secret, token string) (bool, error) {
	a, err := p.post(ctx, "/token/introspection", clientID, secret, url.Values{"token": {token}})
	return a.Active, err
}

// Revoke revokes a token (RFC 7009).
func (p *Provider) Revoke(ctx context.Context, clientID, secret, token string) error {
	a, err := p.post(ctx, "/token/revocation", clientID, secret, url.Values{"token": {token}})
	if err == nil && a.Error != "" {
		err = fmt.Errorf("the provider answered %s", a.Error)
	}
	return err
}

type answer struct {
	Error       string
	Active      bool
	AccessToken string `json:"access_token"`
}

func (p *Provider) post(ctx context.Context, path, clientID, secret string, form url.Values) (a answer, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.Issuer+path, strings.NewReader(form.Encode()))
	if err != nil {
		return a, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth(url.QueryEscape(clientID), url.QueryEscape(secret))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&a); err != nil && err != io.EOF {
		return a, fmt.Errorf("%s answered %s: %w", path, resp.Status, err)
	}
	return a, nil
}
