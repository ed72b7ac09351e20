// SPDX-License-Identifier: Apache-2.0

// Package verdict checks with real agents that every kind of order gives the same answer to "is it over?".
package verdict

import (
	"context"
	"crypto/tls"
	"database/sql"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	issuer = harness.IssuerURL
	secret = "0123456789abcdef0123456789abcdef"

	// Addresses on each host.
	keysAddress     = "127.0.0.1:9100"
	serverAddress   = "127.0.0.1:9101"
	databaseAddress = "127.0.0.1:9102"
)

const settings = `webhooks: [{name: siem, token_file: %[2]s/secret}]
scim: [{name: hr, issuer: '%[1]s', token_file: %[2]s/secret, external_id: subject}]
signals: [{name: idp, issuer: '%[1]s', audience: curfew, jwks_uri: 'http://` + keysAddress + `/', token_file: %[2]s/secret}]
`

// site is a cluster that takes all kinds of orders. They go to the node front. Users connect to the node back.
type site struct {
	*harness.Cluster
	front, back *harness.Node
	key         *harness.Issuer
	database    *sql.DB // an administrator's direct connection, or nil
}

func startSite(t *testing.T, c harness.ClusterConfig) *site {
	s := &site{key: harness.NewIssuer(t)}
	dir := t.TempDir()
	kit.WriteFile(t, filepath.Join(dir, "secret"), secret)

	c.Extra += s.key.YAML() + fmt.Sprintf(settings, issuer, dir)
	s.Cluster = harness.StartCluster(t, c)
	s.front = s.Nodes[0]
	s.back = s.Nodes[1]

	l := kit.Must(s.front.Host.Listen(keysAddress))(t)
	keys := &httptest.Server{Listener: l, Config: &http.Server{Handler: jwt.Serve(s.key.Key)}}
	keys.Start()
	t.Cleanup(keys.Close)
	return s
}

// shop has no cancel_as, so the agent cannot stop its statements.
const shop = "  - {name: shop, protocol: mysql, listen: ['" + databaseAddress + "'], upstream: '" + serverAddress +
	"', allow: 'true'}\n"

// startDatabase starts the server of the service shop.
func (s *site) startDatabase(t *testing.T) {
	address := peers.MariaDB(t)
	s.database = openDatabase(t, address, func(*mysql.Config) {})

	l := kit.Must(s.back.Host.Listen(serverAddress))(t)
	peers.Serve(t, l, func(agent net.Conn) {
		server, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		t.Cleanup(func() { server.Close() }) // not earlier: the server would notice it, and end a SLEEP
		go io.Copy(agent, server)
		_, _ = io.Copy(server, agent)
		<-t.Context().Done() // a busy server does not close
	})
}

func openDatabase(t *testing.T, address string, change func(*mysql.Config)) *sql.DB {
	c := mysql.NewConfig()
	c.Addr = address
	c.User = peers.Alice.User
	c.Passwd = peers.Alice.Password
	c.Logger = &mysql.NopLogger{}
	change(c)

	connector := kit.Must(mysql.NewConnector(c))(t)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	return db
}

// user is signed in at the node front.
type user struct {
	*site
	name       string
	laptop     *harness.Laptop
	tls        *tls.Config
	connection string // the ID of the first one
}

func (s *site) signIn(t *testing.T, name string) *user {
	u := &user{site: s, name: name, laptop: s.front.NewLaptop(t)}
	u.laptop.SignInWithToken(t, s.front.Gateway, s.key.Token(t, name, nil))
	u.tls = u.laptop.Credentials(t).TLS(t, "")
	return u
}

// connect opens a connection to the service echo.
func (u *user) connect(t *testing.T, n *harness.Node) (c net.Conn) {
	harness.Eventually(t, "a connection of "+u.name, func() error {
		raw := kit.Must(n.Host.Dial("", n.ServiceAddr(), harness.Timeout))(t)
		t.Cleanup(func() { raw.Close() })

		c = tls.Client(raw, u.tls)
		return probe.Echo(c)
	})
	return c
}

// beginStatement returns when the server runs a statement of the user. The channel gets the client's error.
func (u *user) beginStatement(t *testing.T) <-chan error {
	db := openDatabase(t, databaseAddress, func(c *mysql.Config) {
		c.TLS = u.tls
		c.DialFunc = func(_ context.Context, _, to string) (net.Conn, error) {
			return u.back.Host.Dial("", to, harness.Timeout)
		}
	})
	harness.Eventually(t, "the login of "+u.name, db.Ping)
	return sleepAt(t, db, u.database, u.name)
}

// sleepAt sends a long statement with a label to db, and waits until a direct connection sees it.
func sleepAt(t *testing.T, db, direct *sql.DB, label string) <-chan error {
	statement := fmt.Sprintf("SELECT '%s', SLEEP(600)", label)
	ended := make(chan error, 1)
	go func() {
		_, err := db.ExecContext(t.Context(), statement)
		ended <- err
	}()

	harness.Eventually(t, statement, func() error {
		const find = "SELECT id FROM information_schema.processlist WHERE info = ?"
		return direct.QueryRow(find, statement).Scan(new(int))
	})
	return ended
}

// noteConnection sets u.connection.
func (u *user) noteConnection(t *testing.T, n *harness.Node) {
	list, err := n.Control.Connections(t.Context(), control.ConnectionFilter{Subject: u.name})
	if len(list) == 0 {
		t.Fatalf("%s has no connection: %v", u.name, err)
	}
	u.connection = fmt.Sprint(list[0].ID)
}
