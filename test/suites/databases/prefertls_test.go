// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// tap stands for the network between the agent and a server, and records what the agent sends.
type tap struct {
	addr      string
	breaksTLS bool // it closes a connection at the start of a handshake

	mu   sync.Mutex
	sent []byte
}

func (f *fixture) startTap(t *testing.T, breaksTLS bool) *tap {
	t.Helper()
	tapHost := harness.SiteIP(t) // it isn't a loopback address
	l := kit.Must(net.Listen("tcp", tapHost+":0"))(t)

	p := &tap{addr: l.Addr().String(), breaksTLS: breaksTLS}
	peers.Serve(t, l, func(agent net.Conn) {
		server, err := net.Dial("tcp", f.db.Addr)
		if err != nil {
			return
		}
		defer server.Close()

		go func() {
			defer server.Close()
			_, _ = io.Copy(server, io.TeeReader(agent, p))
		}()
		_, _ = io.Copy(agent, server)
	})
	return p
}

func (p *tap) Write(b []byte) (int, error) {
	if p.breaksTLS && bytes.Contains(b, []byte("\x16\x03\x01")) {
		return 0, io.ErrClosedPipe
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = append(p.sent, b...)
	return len(b), nil
}

// readable returns the first of the users, statements and cancel requests that crossed the tap in the clear, or "".
func (p *tap) readable() string {
	const cancelRequest = "\x04\xd2\x16\x2e"

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, text := range []string{peers.Alice.User + "\x00", peers.Canceller.User + "\x00", "SELECT", cancelRequest} {
		if bytes.Contains(p.sent, []byte(text)) {
			return text
		}
	}
	return ""
}

// behind returns a service with cancel_as, and without upstream_tls.
func (f *fixture) behind(t *testing.T, p *tap) service {
	s := service{name: "remote", upstream: p.addr}
	if f.protocol == "postgres" {
		s.extra = fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}",
			peers.Canceller.User, peers.Canceller.PasswordFile(t))
	}
	return s
}

// withoutTLS returns a client that doesn't ask for TLS, like the commands that curfew status prints.
func (c *client) withoutTLS() *client {
	d, f, plain := *c.dialect, *c.fixture, *c
	d.command = func(t *testing.T, at *client, statements ...string) *exec.Cmd {
		cmd := c.command(t, at, statements...)
		switch {
		case at.way == direct:
		case c.name == "mysql":
			cmd.Args = append(cmd.Args, "--ssl-mode=DISABLED", "--get-server-public-key")
		case c.name == "mariadb":
			cmd.Args = append(cmd.Args, "--skip-ssl")
		default:
			cmd.Env = append(cmd.Env, "PGSSLMODE=disable")
		}
		return cmd
	}
	f.dialect = &d
	plain.fixture = &f
	return &plain
}

func wantDoctor(t *testing.T, a *agent, pattern string) {
	t.Helper()
	checks, err := a.Control.Checks(t.Context())
	if got := fmt.Sprint(checks); err != nil || !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("doctor doesn't say %q: %s, %v", pattern, got, err)
	}
}

func testTLSByDefault(t *testing.T, f *fixture) {
	p := f.startTap(t, false)
	s := f.behind(t, p)
	a := f.startAgent(t, harness.Config{}, s)

	for _, c := range []*client{a.newClient(t, cell{ownPort, s}), a.newClient(t, cell{localPort, s}).withoutTLS()} {
		f.coolCache(t)
		testInterrupt(t, c)
		testKill(t, c)
	}
	if text := p.readable(); text != "" {
		t.Errorf("%q crossed the network in the clear", text)
	}
	wantDoctor(t, a, "encryption remote true TLS, but")
}

func testTLSBehindAConnector(t *testing.T, f *fixture) {
	p := f.startTap(t, false)
	s := f.behind(t, p)
	a, _ := f.startWithConnectors(t, []string{"far"}, s)

	testKill(t, a.newClient(t, cell{localPort, s.at("far")}).withoutTLS())
	if text := p.readable(); text != "" {
		t.Errorf("%q crossed the network in the clear", text)
	}
	wantDoctor(t, a, "encryption remote.far true TLS, but")
}

// testFailedHandshake stands for an old server that has no cipher in common with the agent.
func testFailedHandshake(t *testing.T, f *fixture) {
	s := f.behind(t, f.startTap(t, true))
	a := f.startAgent(t, harness.Config{}, s)

	testKill(t, a.newClient(t, cell{ownPort, s}))
	testKill(t, a.newClient(t, cell{localPort, s}).withoutTLS())
	wantDoctor(t, a, "encryption remote true unencrypted")
}

// testAddedUpstreamTLS adds upstream_tls, with a name that the server's certificate lacks, during a statement.
func testAddedUpstreamTLS(t *testing.T, f *fixture) {
	s := f.behind(t, f.startTap(t, false))
	a := f.startAgent(t, harness.Config{}, s)
	c := a.newClient(t, cell{ownPort, s})
	release := f.blockWrites(t)
	c.beginWrite(t)

	checked := s
	checked.extra += fmt.Sprintf(", upstream_tls: {ca: %q, server_name: other.test}", f.db.CA)
	a.reload(t, checked)
	if res := a.Curfew(t, "kill", c.session); res.Code != exitLeft || !strings.Contains(res.Stdout, "certificate") {
		t.Errorf("the cancel didn't check the server: %+v", res)
	}

	a.reload(t, s)
	harness.Eventually(t, "a kill that succeeds", func() error { return killError(a.Curfew(t, "kill", c.session)) })
	release(0)
}
