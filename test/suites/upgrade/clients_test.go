// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// client is a live connection. Check sends something, and fails unless the right answer comes back.
type client interface {
	check() error
	Close() error
}

// kinds open the kinds of connections.
var kinds = map[string]func(*rig, *harness.Node, *user) (client, error){
	"TLS 1.3":     func(r *rig, n *harness.Node, u *user) (client, error) { return r.stream(n, u, tls.VersionTLS13) },
	"TLS 1.2":     func(r *rig, n *harness.Node, u *user) (client, error) { return r.stream(n, u, tls.VersionTLS12) },
	"websocket":   func(r *rig, n *harness.Node, u *user) (client, error) { return r.websocket(n, u, "/live") },
	"transaction": func(r *rig, n *harness.Node, u *user) (client, error) { return r.transaction(n, u) },
}

func (r *rig) dial(n *harness.Node, port int) (net.Conn, error) {
	c, err := r.net.Switch.Dial("", fmt.Sprint(n.Addr, ":", port), harness.Timeout)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// open opens a connection that works. The end of the test closes it.
func (r *rig) open(t testing.TB, kind string, n *harness.Node, u *user) client {
	t.Helper()
	c, err := kinds[kind](r, n, u)
	if err == nil {
		t.Cleanup(func() { c.Close() })
		err = c.check()
	}
	if err != nil {
		t.Fatalf("%s: %v", kind, err)
	}
	return c
}

// echoing is a connection to an upstream that echoes.
type echoing struct {
	net.Conn
	count    int
	deadline time.Time
}

func (c *echoing) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

// Read returns os.ErrDeadlineExceeded for silence. A websocket closes itself then, which would look like an end.
func (c *echoing) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil && !c.deadline.IsZero() && !time.Now().Before(c.deadline) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

func (c *echoing) check() error {
	c.count++
	return probe.Exchange(c, fmt.Sprintf("%p says %d", c, c.count))
}

// mustEnd waits for the end of a connection without sending, and returns its error.
func mustEnd(t testing.TB, c client) error {
	t.Helper()
	return probe.MustEnd(t, c.(*echoing))
}

func (r *rig) stream(n *harness.Node, u *user, version uint16) (client, error) {
	c, err := r.dial(n, streamPort)
	if err != nil {
		return nil, err
	}
	return &echoing{Conn: tls.Client(c, u.tls("stream", version))}, nil
}

// browser returns an HTTP client whose connections go to a port of a node.
func (r *rig) browser(n *harness.Node, port int, config *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return r.dial(n, port) }}}
}

var webURL = fmt.Sprint("https://", webHost, ":", webPort)

func (r *rig) websocket(n *harness.Node, u *user, path string) (client, error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	defer cancel()
	options := &websocket.DialOptions{HTTPClient: r.browser(n, webPort, u.tls(webHost, 0))}
	ws, _, err := websocket.Dial(ctx, webURL+path, options)
	if err != nil {
		return nil, err
	}
	return &echoing{Conn: websocket.NetConn(context.Background(), ws, websocket.MessageBinary)}, nil
}

// transaction is an open transaction, which counts the checks in a temporary table.
type transaction struct {
	*pgconn.PgConn
	count int
}

func (r *rig) transaction(n *harness.Node, u *user) (*transaction, error) {
	config, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=%d user=postgres sslmode=require", n.Addr, dbPort))
	if err != nil {
		return nil, err
	}
	config.TLSConfig = u.tls("db", 0)
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) { return r.dial(n, dbPort) }
	c := &transaction{}
	if c.PgConn, err = pgconn.ConnectConfig(context.Background(), config); err != nil {
		return nil, err
	}
	_, err = c.query("BEGIN; CREATE TEMPORARY TABLE checks (n int) ON COMMIT DROP; SELECT 0")
	return c, err
}

// query returns the first value of the last statement.
func (c *transaction) query(sql string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	defer cancel()
	results, err := c.Exec(ctx, sql).ReadAll()
	if err != nil {
		return "", err
	}
	return string(results[len(results)-1].Rows[0][0]), nil
}

func (c *transaction) check() error {
	c.count++
	got, err := c.query("INSERT INTO checks VALUES (1); SELECT count(*) FROM checks")
	if err == nil && got != fmt.Sprint(c.count) {
		err = fmt.Errorf("%s rows, want %d", got, c.count)
	}
	return err
}

func (c *transaction) Close() error { return c.Conn().Close() }
