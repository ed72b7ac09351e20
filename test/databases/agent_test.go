// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// agent is an agent with services for the server of a fixture.
type agent struct {
	*harness.Agent
	fixture *fixture
	config  harness.Config             // without the services
	listen  map[string]string          // the own address of each service
	sign    func(claims string) string // makes a token for "curfew login"
}

func freeAddr(t *testing.T) string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)) }

// startAgent adds services, and an issuer for machines, to a configuration and starts an agent with it.
func (f *fixture) startAgent(t *testing.T, config harness.Config, services ...service) *agent {
	t.Helper()
	key := jwt.NewKey(t, "k")
	keys := httptest.NewServer(jwt.Serve(key))
	t.Cleanup(keys.Close)
	a := &agent{fixture: f, listen: map[string]string{},
		sign: func(claims string) string { return key.Sign(t, map[string]any{"alg": "ES256", "kid": "k"}, claims) }}
	config.Extra += fmt.Sprintf(
		"\nmachines: [{name: ci, issuer: 'https://idp.example', audience: gateway, subjects: ['*'], jwks_uri: %q}]", keys.URL)
	for _, s := range services {
		a.listen[s.name] = freeAddr(t)
	}
	a.config = config
	a.Agent = harness.Start(t, a.configWith(t, services))
	return a
}

func (a *agent) configWith(t *testing.T, services []service) harness.Config {
	config := a.config
	for _, s := range services {
		config.Services += a.fixture.serviceYAML(t, s, a.listen[s.name])
	}
	return config
}

// reload gives the agent's services new settings.
func (a *agent) reload(t *testing.T, services ...service) {
	t.Helper()
	a.Configure(t, a.configWith(t, services))
	a.MustCurfew(t, "reload", "--run", filepath.Join(a.Dir, "run"))
}

func (f *fixture) serviceYAML(t *testing.T, s service, listen string) string {
	upstream, more := f.db.Addr, s.extra
	if s.tls {
		upstream = f.db.TLSAddr
		more += fmt.Sprintf(", upstream_tls: {ca: %q, server_name: localhost, ca_only: %t}", f.db.CA, f.nameless)
	}
	if s.authority != "" {
		more += fmt.Sprintf(", authority_file: %q", s.authority)
	}
	if s.accounts != "" {
		more += ", accounts: [" + s.accounts + "]"
	}
	upstream = cmp.Or(s.upstream, upstream)
	if f.protocol == "mysql" && !s.noCancelAs && s.accounts == "" {
		more += fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, peers.Canceller.PasswordFile(t))
	}
	return fmt.Sprintf("  - {name: %s, listen: [%q], protocol: %s, upstream: %q, proxy_protocol: %t, allow: 'true'%s}\n",
		s.name, listen, f.protocol, upstream, s.proxyProtocol, more)
}

// newClient returns a client with a new session of a machine.
func (a *agent) newClient(t *testing.T, at cell) *client {
	t.Helper()
	return a.newClientOf(t, at, rand.Text())
}

// newClientOf is newClient for a subject.
func (a *agent) newClientOf(t *testing.T, at cell, subject string) *client {
	t.Helper()
	home, now := t.TempDir(), time.Now()
	login := a.userCommand(t, home, "login", "--accept-new", "--token-env", "TOKEN", "-o", "json")
	login.Env = append(login.Env, "TOKEN="+a.sign(fmt.Sprintf(
		`{"iss": "https://idp.example", "aud": "gateway", "sub": %q, "iat": %d, "exp": %d}`,
		subject, now.Unix(), now.Add(time.Hour).Unix())))
	c := a.signIn(t, at, home, login)
	c.subject = subject
	return c
}

// signIn runs "curfew login", and returns a client with its session.
func (a *agent) signIn(t *testing.T, at cell, home string, login *exec.Cmd) *client {
	t.Helper()
	var stderr strings.Builder
	login.Stderr = &stderr
	out, err := login.Output()
	var s api.Session
	if err := errors.Join(err, json.Unmarshal(out, &s)); err != nil {
		t.Fatalf("curfew login: %v\n%s", err, &stderr)
	}
	return a.clientOf(t, at, home, s.ID.String())
}

// clientOf returns a client for a user who has run "curfew login" with a home directory.
func (a *agent) clientOf(t *testing.T, at cell, home, sessionID string) *client {
	t.Helper()
	c := &client{fixture: a.fixture, cell: at, agent: a, account: peers.Alice, session: sessionID, home: home}
	if at.way == localPort {
		c.setAddr(a.up(t, home, at.service))
		return c
	}
	found, err := filepath.Glob(filepath.Join(home, "curfew", "*", "key.pem"))
	if len(found) != 1 {
		t.Fatalf("keys of the user: %v, %v", found, err)
	}
	c.keys = filepath.Dir(found[0])
	c.setAddr(a.listen[at.service.name])
	if at.way == gatewayPort {
		c.setAddr(a.Gateway)
		c.serverName = at.service.name + ".curfew.test"
	}
	return c
}

// up runs "curfew up" until the test ends, and returns the local address of a service. It assigns the ports, because
// the command might choose one that a parallel test is about to use.
func (a *agent) up(t *testing.T, home string, s service) string {
	t.Helper()
	ports := map[string]int{}
	for name := range a.listen {
		ports[a.Gateway+"/"+name] = peers.FreePort(t)
	}
	text, err := json.Marshal(ports)
	if err := errors.Join(err, os.WriteFile(filepath.Join(home, "curfew", "ports.json"), text, 0o600)); err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprintf("127.0.0.1:%d", ports[a.Gateway+"/"+s.name])
	start(t, a.userCommand(t, home, "up", "--foreground")).waitFor(t, addr)
	return addr
}

// userCommand returns a curfew command of the user with a home directory. It sends no desktop notifications.
func (a *agent) userCommand(t *testing.T, home string, args ...string) *exec.Cmd {
	return command(harness.Binary(t), args, "HOME="+home, "XDG_CONFIG_HOME="+home, "CURFEW_AGENT="+a.Gateway,
		"DBUS_SESSION_BUS_ADDRESS=unix:path=/none")
}
