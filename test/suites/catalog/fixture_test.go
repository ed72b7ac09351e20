// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package catalog tests clusters whose members have different services and settings. All agents are on loopback.
package catalog

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestMain(m *testing.M) { harness.Main(m) }

// member is an agent with its configuration.
type member struct {
	*harness.Agent
	config harness.Config
}

func clusterYAML(t *testing.T) string {
	return fmt.Sprintf("cluster: {listen: '127.0.0.1:%d'}\n", peers.FreePort(t))
}

func service(name, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, upstream: %q, %s}\n", name, upstream, more)
}

func echo(t *testing.T) string { return service("echo", peers.StartEcho(t), "allow: 'true'") }

func first(t *testing.T, services string) *member {
	t.Helper()
	c := harness.Config{Services: services, Extra: clusterYAML(t)}
	return &member{harness.Start(t, c), c}
}

// join adds a member, and waits until both list the other's services.
func join(t *testing.T, at *harness.Agent, services, extra string) *member {
	t.Helper()
	c := harness.Config{Services: services, Extra: clusterYAML(t) + extra, Args: []string{"--join", token(t, at)}}
	m := &member{harness.Start(t, c), c}
	shows(t, at, m.Name, "services")
	shows(t, m.Agent, at.Name, "services")
	return m
}

func token(t *testing.T, at *harness.Agent) string {
	t.Helper()
	return strings.TrimSpace(at.MustCurfew(t, "cluster", "token").Stdout)
}

// change replaces a text in the configuration, and reloads it.
func (m *member) change(t *testing.T, old, text string) {
	t.Helper()
	m.config.Extra = strings.Replace(m.config.Extra, old, text, 1)
	m.config.Services = strings.Replace(m.config.Services, old, text, 1)
	m.Configure(t, m.config)
	m.Reload(t)
}

// shows waits until the output of a command has a text.
func shows(t *testing.T, a *harness.Agent, want string, args ...string) {
	t.Helper()
	sso.WaitForText(t, want, func() harness.Result { return a.Curfew(t, args...) })
}

// tunnel connects to an echo service as curfew connect does.
func tunnel(t *testing.T, a *harness.Agent, creds harness.Credentials, name string) (net.Conn, error) {
	config := creds.TLS(t, name, "curfew")
	config.VerifyConnection = nil // a node that has left its cluster has another root
	conn, err := tls.Dial("tcp", a.Gateway, config)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn, probe.Echo(conn)
}

func mustTunnel(t *testing.T, a *harness.Agent, creds harness.Credentials, name string) net.Conn {
	t.Helper()
	conn, err := tunnel(t, a, creds, name)
	if err != nil {
		t.Fatalf("%s at %s: %v", name, a.Name, err)
	}
	return conn
}
