// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package upgrade tests curfew upgrade with real agents. Clients and upstreams run on the switch of a test network.
package upgrade

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestMain(m *testing.M) { harness.Main(m) }

// Ports of the services at each node.
const (
	streamPort = 7101 // TLS 1.2 and 1.3
	webPort    = 7102
	dbPort     = 7103

	webHost = "app.test"
)

// rig has one agent, or a cluster. Each agent runs from a link, which a test can point to another program.
type rig struct {
	net   *network.Network
	nodes []*harness.Node

	echo, web, db string         // upstreams
	config        harness.Config // of a single agent
}

type options struct {
	nodes    int
	database bool
	extra    string // top-level YAML

	cluster, stream string // more YAML for these in a cluster
}

func start(t testing.TB, o options) *rig {
	t.Helper()
	r := &rig{net: harness.NewNetwork(t, max(o.nodes, 1))}
	r.startUpstreams(t, o.database)
	programs := make([]string, len(r.net.Hosts))
	for i := range programs {
		programs[i] = filepath.Join(t.TempDir(), "curfew")
		link(t, harness.Binary(t), programs[i])
	}
	if o.nodes > 1 {
		r.nodes = harness.StartCluster(t, harness.ClusterConfig{Nodes: o.nodes, Net: r.net, Programs: programs,
			Extra: o.extra, Cluster: o.cluster, Services: r.services(o.stream, "true")}).Nodes
		return r
	}
	host, addr := r.net.Hosts[0], r.net.Addr(0)
	r.config = harness.Config{Host: host, Gateway: fmt.Sprint(addr, ":", harness.GatewayPort), Program: programs[0],
		Extra: o.extra, Services: r.services("", "true")}
	r.nodes = []*harness.Node{{Agent: harness.Start(t, r.config), Host: host, Addr: addr}}
	return r
}

// services returns the YAML of the services. More is for the stream, and allowWeb is the web application's rule.
func (r *rig) services(more, allowWeb string) string {
	yaml := fmt.Sprintf("  - {name: stream, listen: ['0.0.0.0:%d'], upstream: '%s', tls_min: '1.2', allow: 'true'%s}\n"+
		"  - {name: web, protocol: http, host: %s, listen: ['0.0.0.0:%d'], upstream: '%s', allow: '%s',\n"+
		"     partition: available}\n",
		streamPort, r.echo, more, webHost, webPort, r.web, allowWeb)
	if r.db != "" {
		yaml += fmt.Sprintf("  - {name: db, protocol: postgres, listen: ['0.0.0.0:%d'], upstream: '%s', allow: 'true'}\n",
			dbPort, r.db)
	}
	return yaml
}

func (r *rig) startUpstreams(t testing.TB, database bool) {
	t.Helper()
	listen := func() net.Listener {
		l := kit.Must(r.net.Switch.Listen(r.net.SwitchAddr() + ":0"))(t)
		return l
	}
	echo, web := listen(), listen()
	r.echo, r.web = echo.Addr().String(), web.Addr().String()
	peers.Serve(t, echo, func(c net.Conn) { // not with splice, whose pipes would double the descriptors
		_, _ = io.CopyBuffer(struct{ io.Writer }{c}, struct{ io.Reader }{c}, make([]byte, 256)) // the client notices
	})
	server := &http.Server{Handler: http.HandlerFunc(serveWeb)}
	go func() { _ = server.Serve(web) }() // until the end of the test
	t.Cleanup(func() { server.Close() })
	if database {
		kit.Check(t, r.net.Switch.Do(func() error { r.db = peers.PostgresAt(t, r.net.SwitchAddr()); return nil }))
	}
}

// serveWeb echoes websockets, and answers other requests with the user.
func serveWeb(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		fmt.Fprint(w, r.Header.Get("X-Curfew-Subject"))
	} else if ws, err := websocket.Accept(w, r, nil); err == nil {
		c := websocket.NetConn(context.Background(), ws, websocket.MessageBinary)
		defer ws.CloseNow()
		_, _ = io.Copy(c, c) // the client notices
	}
}

// link makes path lead to a program, in one step.
func link(t testing.TB, program, path string) {
	t.Helper()
	kit.Check(t, os.Symlink(program, path+".new"))
	kit.Check(t, os.Rename(path+".new", path))
}

// upgrade runs curfew upgrade with the good program, whatever the agent's link leads to.
func upgrade(t testing.TB, n *harness.Node) (rundir.UpgradeResult, harness.Result) {
	t.Helper()
	command := *n.Agent
	command.Program = harness.Binary(t)
	run := command.Curfew(t, "upgrade", "--run", n.RunDir(), "-o", "json")
	result := harness.Decode[rundir.UpgradeResult](t, run)
	return result, run
}

func mustUpgrade(t testing.TB, n *harness.Node) rundir.UpgradeResult {
	t.Helper()
	result, run := upgrade(t, n)
	if run.Code != 0 || result.Outcome != rundir.Upgraded {
		t.Fatalf("upgrade: %+v", run)
	}
	return result
}

func status(t testing.TB, n *harness.Node) api.Status {
	t.Helper()
	s := kit.Must(n.Control.Status(t.Context()))(t)
	return s
}

// user has a session.
type user struct {
	name string
	id   session.ID
	cert tls.Certificate
}

func newUser(ctx context.Context, n *harness.Node, name string, lifetime, idle time.Duration) (*user, error) {
	cert, err := selfsigned.Client()
	if err != nil {
		return nil, err
	}
	made, err := n.Control.CreateSession(ctx, api.CreateSessionRequest{Subject: name, Key: session.KeyOf(cert.Leaf),
		TTL: api.Seconds(lifetime), Idle: api.Seconds(idle)})
	return &user{name, made.Session.ID, cert}, err
}

func mustUser(t testing.TB, n *harness.Node, name string) *user {
	t.Helper()
	u := kit.Must(newUser(t.Context(), n, name, time.Hour, 0))(t)
	return u
}

func (u *user) tls(serverName string, version uint16) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{u.cert}, ServerName: serverName, MaxVersion: version,
		InsecureSkipVerify: true} // the test network has no other server
}

// kill kills a user, and fails unless that is verified.
func kill(t testing.TB, n *harness.Node, u *user) api.KillResult {
	t.Helper()
	res, run := n.KillJSON(t, "--subject", u.name)
	if run.Code != 0 || !res.Verified {
		t.Fatalf("kill: %+v", run)
	}
	return res
}
