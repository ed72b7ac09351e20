// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// agent is an agent with services for the server of a fixture.
type agent struct {
	*harness.Agent
	fixture *fixture
	config  harness.Config    // without the services
	listen  map[string]string // the own address of each service
	issuer  *harness.Issuer
}

func freeAddr(t *testing.T) string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)) }

// startAgent adds services, and an issuer for machines, to a configuration and starts an agent with it.
func (f *fixture) startAgent(t *testing.T, config harness.Config, services ...service) *agent {
	t.Helper()
	a := &agent{fixture: f, listen: map[string]string{}, issuer: harness.NewIssuer(t)}
	config.Extra += a.issuer.YAML()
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
	a.Reload(t)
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

	laptop := a.newLaptop(t)
	session := laptop.SignInWithToken(t, a.Gateway, a.issuer.Token(t, subject, nil))

	c := a.clientOf(t, at, laptop, session.ID.String())
	c.subject = subject
	return c
}

// clientOf returns a client for a user who has run "curfew login" on a laptop.
func (a *agent) clientOf(t *testing.T, at cell, laptop *harness.Laptop, sessionID string) *client {
	t.Helper()
	c := &client{fixture: a.fixture, cell: at, agent: a, account: peers.Alice, session: sessionID, laptop: laptop}
	if at.way == localPort {
		c.setAddr(a.up(t, laptop, at.service))
		return c
	}
	c.keys = filepath.Dir(laptop.Credentials(t).Key)
	c.setAddr(a.listen[at.service.name])
	if at.way == gatewayPort {
		c.setAddr(a.Gateway)
		c.serverName = at.service.name + ".curfew.test"
	}
	return c
}

// up runs "curfew up" until the test ends, and returns the local address of a service. It assigns the ports, because
// the command might choose one that a parallel test is about to use.
func (a *agent) up(t *testing.T, laptop *harness.Laptop, s service) string {
	t.Helper()
	ports := map[string]int{}
	for name := range a.listen {
		ports[a.Gateway+"/"+name] = peers.FreePort(t)
	}
	text, err := json.Marshal(ports)
	kit.Check(t, errors.Join(err, os.WriteFile(filepath.Join(laptop.Home, "curfew", "ports.json"), text, 0o600)))
	addr := fmt.Sprintf("127.0.0.1:%d", ports[a.Gateway+"/"+s.name])
	start(t, laptop.Command(t, "up", "--foreground")).waitFor(t, addr)
	return addr
}

// newLaptop returns a laptop whose commands go to this agent.
func (a *agent) newLaptop(t *testing.T) *harness.Laptop {
	return newLaptop(t, "CURFEW_AGENT="+a.Gateway)
}
