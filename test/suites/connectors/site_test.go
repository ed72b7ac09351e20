// SPDX-License-Identifier: Apache-2.0

// Package connectors tests real connectors at real members. The oracles in tunnels and requests have their data path,
// and databases has their cancels and accounts.
package connectors

import (
	"crypto/tls"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

// service returns a line of the configuration, for all connectors and all users. More has further keys.
func service(name, upstream string, more ...string) string {
	keys := strings.Join(more, ", ")
	for key, value := range map[string]string{"connectors:": "{}", "allow:": "true"} {
		if !strings.Contains(keys, key) {
			keys = key + " " + value + ", " + keys
		}
	}
	return fmt.Sprintf("  - {name: %s, upstream: %q, %s}\n", name, upstream, strings.TrimSuffix(keys, ", "))
}

// member is an agent with a session of alice.
type member struct {
	*harness.Agent
	t      testing.TB
	config harness.Config
	alice  harness.Credentials
}

func newMember(t testing.TB, c harness.Config) *member {
	c.Gateway, c.Extra = harness.SiteAddress(t), c.Extra+harness.OwnCluster(t)+harness.SlowHandshakes
	m := &member{Agent: harness.Start(t, c), t: t, config: c}
	_, m.alice = m.CreateSession(t, "alice", time.Hour)
	return m
}

// newSite starts the first member of a cluster.
func newSite(t testing.TB, services string) *member {
	return newMember(t, harness.Config{Services: services})
}

// add starts a further member with the same services.
func (m *member) add() *member {
	token := strings.TrimSpace(m.MustCurfew(m.t, "cluster", "token").Stdout)
	return newMember(m.t, harness.Config{Services: m.config.Services, URL: m.config.URL, Args: []string{"--join", token}})
}

// connect starts a connector with a token for its name, and waits for it.
func (m *member) connect(name string, c harness.Connector, tokenArgs ...string) *harness.Connector {
	m.t.Helper()
	c.Token = m.ConnectorToken(m.t, name, tokenArgs...)
	c.Start(m.t)
	m.WaitConnector(m.t, name)
	return &c
}

func allowing(upstreams ...string) harness.Connector { return harness.Connector{Allow: upstreams} }

// dial opens a tunnel that lasts until the end of the test.
func (m *member) dial(user harness.Credentials, service string) (*tls.Conn, error) {
	conn, err := tls.Dial("tcp", m.Gateway, user.TLS(m.t, service, "curfew"))
	if err == nil {
		m.t.Cleanup(func() { conn.NetConn().Close() })
		err = conn.SetDeadline(time.Now().Add(kit.Patience))
	}
	return conn, err
}

// open returns a working connection of alice to an echo service.
func (m *member) open(service string) *tls.Conn {
	m.t.Helper()
	conn := kit.Must(m.dial(m.alice, service))(m.t)
	probe.MustWork(m.t, conn)
	return conn
}

// try returns nil if alice reaches an echo service.
func (m *member) try(service string) error {
	conn, err := m.dial(m.alice, service)
	if err != nil {
		return err
	}
	defer conn.Close()
	return probe.Echo(conn)
}

// refuses reports whether a new connection of alice ends without an echo. A hang fails the test.
func (m *member) refuses(service string) bool {
	m.t.Helper()
	return probe.IsEnd(m.t, m.try(service))
}

// signInToExpire returns the keys of a session for an hour. Expire replaces that session by a short one, which takes
// over its connections. So no short deadline runs while a test opens them.
func (m *member) signInToExpire(subject string) (keys harness.Credentials, expire func() (deadline time.Time)) {
	const life = 8 * time.Second

	issuer := harness.NewIssuer(m.t)
	m.config.Extra += issuer.YAML()
	m.Configure(m.t, m.config)
	m.Reload(m.t)

	laptop := m.NewLaptop(m.t)
	laptop.SignInWithToken(m.t, m.Gateway, issuer.Token(m.t, subject, nil))

	return laptop.Credentials(m.t), func() time.Time {
		token := issuer.Token(m.t, subject, map[string]any{"exp": time.Now().Add(life).Unix()})
		return laptop.SignInWithToken(m.t, m.Gateway, token).Deadline
	}
}

// psql returns a command that runs a script at the gateway's port. Login has further parameters of libpq.
func (m *member) psql(user harness.Credentials, service, login, script string) *exec.Cmd {
	host, port, _ := net.SplitHostPort(m.Gateway)
	cmd := m.NewLaptop(m.t).Exec(m.t, "psql", "-XAt",
		fmt.Sprintf("host=%s hostaddr=%s port=%s sslmode=require sslcert=%s sslkey=%s %s",
			service, host, port, user.Cert, user.Key, login))
	cmd.Stdin = strings.NewReader(script)
	return cmd
}

func exits(t testing.TB, p *peers.Process) {
	t.Helper()
	select {
	case <-p.Exited():
	case <-time.After(kit.Patience):
		t.Fatalf("%v does not exit", p.Args)
	}
}

// failsWith waits until a connector exits with an error.
func failsWith(t testing.TB, c *harness.Connector, text string) {
	t.Helper()
	exits(t, c.Process)
	if c.ProcessState.ExitCode() != 1 || !strings.Contains(c.Output(), text) {
		t.Errorf("want %q, got %v: %s", text, c.ProcessState, c.Output())
	}
}

func stop(t testing.TB, c *harness.Connector) {
	kit.Check(t, c.Cmd.Process.Kill())
	exits(t, c.Process)
}
