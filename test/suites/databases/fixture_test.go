// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"database/sql"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// server is a kind of database server.
type server struct {
	name             string
	start            func(testing.TB) peers.Database
	readsProxyHeader bool
	*dialect
}

// dialect has the client program and the statements for a protocol.
type dialect struct {
	protocol string
	gateway  bool // the client can select a service at the gateway's port
	// command runs statements, or without any those on its standard input.
	command func(t *testing.T, c *client, statements ...string) *exec.Cmd
	jdbcURL func(c *client) string

	schema      []string // runs once
	forgetLogin string   // empties the server's cache of passwords
	queries     []query
	denied      string // pattern of the server's error for a wrong password

	reset       string // undoes write
	lock        string // makes write wait, and prints "locked"
	unlock      string
	write       string
	notice      string // the client prints it before write waits
	interrupted string // the client prints it after SIGINT
	writers     string // prints "blocked_clients:N" for N running writes
	written     string // prints the number of committed writes
}

// way is how a client reaches the server.
type way string

const (
	direct      way = "direct" // without Curfew
	ownPort     way = "own"
	gatewayPort way = "gateway"
	localPort   way = "up"
)

// service is one configuration of the server as an upstream.
type service struct {
	name                           string
	tls, proxyProtocol, noCancelAs bool
	upstream                       string // in place of the server
	authority                      string // path of the file
	accounts                       string // YAML of the list's elements
	extra                          string // more YAML; begins with a comma
}

var (
	plainService      = service{name: "plain"}
	noCancelAsService = service{name: "no-cancel-as", noCancelAs: true}
)

// cell is a cell of the table. The direct way has no service.
type cell struct {
	way     way
	service service
}

func (c cell) String() string { return strings.TrimSuffix(string(c.way)+"-"+c.service.name, "-") }

// fixture is a running server, and an agent in front of it.
type fixture struct {
	server
	db       peers.Database
	services []service
	agent    *agent
	java     *javaClasses
	// adminAddr is set if peers.Admin logs in at an address of its own.
	adminAddr string
	nameless  bool    // the server's certificate names no host
	observer  *sql.DB // see connectObserver
}

func newFixture(t *testing.T, s server) *fixture {
	t.Helper()
	f := &fixture{server: s, db: s.start(t), services: []service{plainService, {name: "tls", tls: true}}}
	if s.readsProxyHeader {
		f.services = append(f.services, service{name: "proxy", proxyProtocol: true},
			service{name: "proxy-tls", proxyProtocol: true, tls: true})
	}
	f.directClient().mustRun(t, s.schema...)
	f.connectObserver(t)
	f.agent = f.startAgent(t, harness.Config{Extra: harness.SlowHandshakes}, f.services...)
	return f
}

// cells returns all cells, the direct one first.
func (f *fixture) cells() []cell {
	cells := []cell{{way: direct}}
	for _, s := range f.services {
		cells = append(cells, cell{ownPort, s}, cell{localPort, s})
		if f.gateway {
			cells = append(cells, cell{gatewayPort, s})
		}
	}
	return cells
}

// newClient returns a client with a new session.
func (f *fixture) newClient(t *testing.T, c cell) *client {
	t.Helper()
	if c.way == direct {
		return f.directClient()
	}
	return f.agent.newClient(t, c)
}

func (f *fixture) directClient() *client {
	c := &client{fixture: f, way: direct, account: peers.Alice}
	c.setAddr(f.db.Addr)
	return c
}

// admin returns a direct client that may do everything.
func (f *fixture) admin() *client {
	if f.adminAddr != "" {
		c := f.directClient().as(peers.Admin)
		c.setAddr(f.adminAddr)
		return c
	}
	if f.protocol == "redis" { // it has one user
		return f.directClient()
	}
	return f.directClient().as(peers.Admin)
}

// coolCache makes the next login of each account a first one.
func (f *fixture) coolCache(t *testing.T) {
	t.Helper()
	if f.forgetLogin != "" {
		f.ask(t, f.forgetLogin)
	}
}
