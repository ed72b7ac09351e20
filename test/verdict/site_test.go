// SPDX-License-Identifier: Apache-2.0

// Package verdict checks with real agents that every kind of order gives the same answer to "is it over?".
package verdict

import (
	"bytes"
	"context"
	"crypto/tls"
	"database/sql"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var program = flag.String("program", "", "test this curfew program, such as an earlier release")

func TestMain(m *testing.M) { harness.Main(m) }

const (
	issuer = "https://idp.localhost"
	secret = "0123456789abcdef0123456789abcdef"

	// Addresses on each host.
	keysAddress     = "127.0.0.1:9100"
	serverAddress   = "127.0.0.1:9101"
	databaseAddress = "127.0.0.1:9102"
)

const settings = `machines: [{name: ci, issuer: '%[1]s', audience: gateway, subjects: ['*'], jwks_file: %[2]s/keys}]
webhooks: [{name: siem, token_file: %[2]s/secret}]
scim: [{name: hr, issuer: '%[1]s', token_file: %[2]s/secret, external_id: subject}]
signals: [{name: idp, issuer: '%[1]s', audience: curfew, jwks_uri: 'http://` + keysAddress + `/', token_file: %[2]s/secret}]
`

// site is a cluster that takes all kinds of orders. They go to the node front. Users connect to the node back.
type site struct {
	*harness.Cluster
	front, back *harness.Node
	key         *jwt.Key
	database    *sql.DB // an administrator's direct connection, or nil
}

func startSite(t *testing.T, c harness.ClusterConfig) *site {
	s := &site{key: jwt.NewKey(t, "k")}
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "keys"), jwt.Set(s.key), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "secret"), []byte(secret), 0o600))

	c.Extra += fmt.Sprintf(settings, issuer, dir)
	if c.Programs == nil {
		c.Programs = slices.Repeat([]string{*program}, c.Nodes)
	}
	s.Cluster = harness.StartCluster(t, c)
	s.front = s.Nodes[0]
	s.back = s.Nodes[1]

	l, err := s.front.Host.Listen(keysAddress)
	check(t, err)
	keys := &httptest.Server{Listener: l, Config: &http.Server{Handler: jwt.Serve(s.key)}}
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

	l, err := s.back.Host.Listen(serverAddress)
	check(t, err)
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

	connector, err := mysql.NewConnector(c)
	check(t, err)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	return db
}

// user is signed in at the node front.
type user struct {
	*site
	name, home string
	tls        *tls.Config
	connection string // the ID of the first one
}

func (s *site) signIn(t *testing.T, name string) *user {
	u := &user{site: s, name: name, home: t.TempDir()}
	now := time.Now().Unix()
	claims := fmt.Sprintf(`{"iss":%q,"aud":"gateway","sub":%q,"iat":%d,"exp":%d}`, issuer, name, now, now+3600)
	token := filepath.Join(u.home, "token")
	check(t, os.WriteFile(token, []byte(s.key.Sign(t, s.key.Header(), claims)), 0o600))

	if res := u.curfew(t, "login", "--accept-new", "--token-file", token, s.front.Gateway); res.Code != 0 {
		t.Fatalf("%s signs in: %+v", name, res)
	}

	check(t, filepath.WalkDir(u.home, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) != "cert.pem" {
			return err
		}
		pair, err := tls.LoadX509KeyPair(path, filepath.Join(filepath.Dir(path), "key.pem"))
		u.tls = &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
		return err
	}))
	return u
}

func (u *user) curfew(t *testing.T, args ...string) harness.Result {
	var out, errOut bytes.Buffer
	cmd := exec.CommandContext(t.Context(), u.front.Program, args...)
	cmd.Env = []string{"XDG_CONFIG_HOME=" + u.home}
	cmd.Stdout = &out
	cmd.Stderr = &errOut

	check(t, u.front.Host.Do(cmd.Start))
	_ = cmd.Wait() // the result has the exit code
	return harness.Result{Stdout: out.String(), Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
}

// connect opens a connection to the service echo.
func (u *user) connect(t *testing.T, n *harness.Node) (c net.Conn) {
	harness.Eventually(t, "a connection of "+u.name, func() error {
		raw, err := n.Host.Dial("", fmt.Sprintf("%s:%d", n.Addr, harness.ServicePort), harness.Timeout)
		check(t, err)
		t.Cleanup(func() { raw.Close() })

		c = tls.Client(raw, u.tls)
		return echo(c)
	})
	return c
}

func echo(c net.Conn) error {
	_ = c.SetDeadline(time.Now().Add(harness.Timeout))
	_, _ = c.Write([]byte{1}) // the read fails too
	_, err := c.Read(make([]byte, 1))
	return err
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

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
