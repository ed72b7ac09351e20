// SPDX-License-Identifier: Apache-2.0

// Package clients runs real clients, and checks what they show when their session ends. It makes the table in
// docs/guides/troubleshooting.md:
//
//	go test ./test/suites/clients -update
package clients

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var update = flag.Bool("update", false, "write the table in docs/guides/troubleshooting.md")

// reason is the text of the operator who ends the sessions.
const reason = "laptop stolen"

// client is a way to use a service. Its row in the table has the name, how to connect, and what it shows.
type client struct {
	name    string
	connect string // for the table
	command func(*user) string
	first   string // typed before the session ends
	ready   string // shown then
	then    string // typed after the end
	shows   string // a regular expression for the line that the table has
	recover string // shown after the user has signed in again, and has typed then; empty: the client has ended
}

func terminalClients(d *desk) []client {
	node := func(library, at string) func(*user) string {
		return func(u *user) string { return fmt.Sprintf("node programs/client.mjs %s %s", library, u.arguments(at)) }
	}
	return []client{
		{name: "psql", connect: "sslcert, sslkey, sslrootcert", command: d.psql, first: "select 'rea'||'dy';", ready: "ready", then: "select 1;", shows: `FATAL: .*`},
		{name: "psql, in a query", connect: "the same", command: d.psql, first: "select 'rea'||'dy'; select pg_sleep(600);", ready: "ready", shows: `FATAL: .*`},
		{name: "pgbench", connect: "PGSSLCERT, PGSSLKEY, PGSSLROOTCERT", command: d.pgbench, ready: "progress", shows: `.*FATAL: .*`},
		{name: "psycopg2, in `conn.info.error_message`", connect: "sslcert, sslkey, sslrootcert", command: d.psycopg2,
			ready: "ready", then: "ask", shows: `error: .*`},
		{name: "pg for Node.js", connect: "ssl: {cert, key, ca}", command: node("pg", d.db), ready: "ready", shows: `pool: .*`, then: "ask", recover: "answer: 42"},
		{name: "JDBC for PostgreSQL, with HikariCP", connect: "sslcert, sslkey (key.pk8), sslrootcert", command: d.jdbcPostgres, ready: "ready", then: "ask",
			shows: `error: .*`, recover: "answer: 42"},
		{name: "mariadb", connect: "--ssl-cert, --ssl-key, --ssl-ca", command: d.mariadb, first: "select concat('rea', 'dy');", ready: "ready", then: "select 1;", shows: `ERROR .*`},
		{name: "mariadb, in a query", connect: "the same", command: d.mariadb, first: "select concat('rea', 'dy'); select sleep(600);", ready: "ready", shows: `ERROR .*`},
		{name: "mysql", connect: "--ssl-cert, --ssl-key, --ssl-ca", command: d.mysql, first: "select concat('rea', 'dy');", ready: "ready", then: "select 1;", shows: `ERROR .*`},
		{name: "mysql2 for Node.js", connect: "ssl: {cert, key, ca}", command: node("mysql2", d.shop), ready: "ready", then: "ask", shows: `error: .*`, recover: "answer: 42"},
		{name: "JDBC for MariaDB, with HikariCP", connect: "keyStore (client.p12), serverSslCert", command: d.jdbcMariaDB, ready: "ready", then: "ask", shows: `error: .*`, recover: "answer: 42"},
		{name: "redis-cli", connect: "--cert, --key, --cacert", command: d.redis, first: "ping", ready: "PONG", then: "ping", shows: `\(error\) .*`},
		{name: "redis-cli, subscribed", connect: "the same", command: d.redis, first: "subscribe news", ready: "Reading messages", shows: `\(error\) .*`},
		{name: "ioredis for Node.js", connect: "tls: {cert, key, ca}", command: node("ioredis", d.cache), ready: "ready", shows: `client: .*`, then: "ask", recover: "answer: 42"},
		{name: "psql, with curfew up", connect: "curfew env", command: throughUp("db", "psql -X -U postgres"), first: "select 'rea'||'dy';", ready: "ready", then: "select 1;", shows: `FATAL: .*`},
		{name: "mariadb, with curfew up", connect: "curfew env", command: throughUp("shop", "mariadb --no-defaults --skip-ssl -u alice -p$PASSWORD"),
			first: "select concat('rea', 'dy');", ready: "ready", then: "select 1;", shows: `ERROR .*`},
		{name: "redis-cli, with curfew up", connect: "curfew env", command: throughUp("cache", "redis-cli -u $REDIS_URL"), first: "ping", ready: "PONG", then: "ping", shows: `\(error\) .*`},
		{name: "ssh", connect: "ProxyCommand with curfew connect", command: d.secureShell, ready: "ready", shows: `.*session has ended.*`},
		{name: "scp", connect: "the same", command: d.secureCopy, ready: "big", shows: `.*session has ended.*`},
		{name: "ws for Node.js", connect: "the cookie of the browser", command: func(u *user) string { return node("ws", d.web)(u) + " '" + u.cookie() + "'" }, ready: "ready", shows: `closed: .*`},
	}
}

func TestClientsShowWhy(t *testing.T) {
	t.Parallel()
	d := newDesk(t)
	var table strings.Builder
	table.WriteString("| client | settings | what it shows when the session ends |\n|---|---|---|\n")
	all, ran := terminalClients(d), 0
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			ran++
			defer keepRowIfSkipped(t, &table, c.name)
			shown := c.run(t, d)
			fmt.Fprintf(&table, "| %s | %s | `%s` |\n", c.name, c.connect, shortened.Replace(shown))
		})
	}
	t.Run("Chromium", func(t *testing.T) {
		ran++
		defer keepRowIfSkipped(t, &table, "Chromium")
		fmt.Fprintf(&table, "| Chromium | none | `%s` |\n", d.browse(t))
	})
	if !t.Failed() && ran == len(all)+1 { // -run can choose some
		checkTable(t, table.String())
	}
}

// shortened replaces the two texts that nearly all rows have. The document spells them out.
var shortened = strings.NewReplacer(`your session has ended: an administrator terminated it (killed): "`+reason+`"`, "REASON",
	`Sign in again with "curfew login".`, "HINT")

// driverNotes are what the driver of MariaDB adds if its pool has connected again, and was refused, before the program uses it.
var driverNotes = regexp.MustCompile(`\(conn=\d+\) | Current charset is .*`)

// run ends the session of a client, and returns what it shows.
func (c *client) run(t *testing.T, d *desk) string {
	u := d.newUser(t)
	y := openTerminal(t, u.Laptop, c.command(u))
	if c.first != "" {
		y.enter(t, c.first)
	}
	y.wait(t, 0, c.ready)
	n := len(y.Output())
	u.kill()
	if u.up != nil { // a user who comes back later finds the local connection closed
		u.up.wait(t, 0, reason)
	}
	if c.then != "" {
		y.enter(t, c.then)
	}
	shown := driverNotes.ReplaceAllString(y.match(t, n, regexp.MustCompile(`(?m)^`+c.shows+`$`)), "")
	if !strings.Contains(shown, reason) || strings.Contains(y.since(n), "reset by peer") {
		t.Errorf("shown: %s", y.since(n))
	}
	if strings.HasSuffix(c.name, "psql, in a query") {
		d.checkCancelled(t)
	}
	if c.recover != "" {
		u.signIn(u.session.Key)
		n = len(y.Output())
		harness.Eventually(t, "the client to recover", func() error {
			y.enter(t, c.then)
			time.Sleep(100 * time.Millisecond) // for its answer
			if !strings.Contains(y.since(n), c.recover) {
				return fmt.Errorf("it shows %q", y.since(n))
			}
			return nil
		})
	}
	return shown
}

// checkCancelled waits until PostgreSQL has stopped the query of the session that has ended.
func (d *desk) checkCancelled(t *testing.T) {
	t.Helper()
	host, port, _ := net.SplitHostPort(d.postgres)
	harness.Eventually(t, "the query to be cancelled", func() error {
		out, err := d.Operator().Exec(t, "psql", "-h", host, "-p", port, "-U", "postgres", "-At", "-c",
			"select query from pg_stat_activity where state = 'active' and query like '%pg_sleep(600)%' and pid <> pg_backend_pid()").CombinedOutput()
		if err == nil && len(out) > 0 {
			err = errors.New("it runs")
		}
		return err
	})
}

const document = "../../../docs/guides/troubleshooting.md"

var inDocument = regexp.MustCompile(`(?s)(<!-- made by go test \./test/suites/clients -update -->\n).*?(\n<!-- end -->)`)

// checkTable compares the table with the one in the document, or writes it.
func checkTable(t *testing.T, table string) {
	t.Helper()
	text := kit.Must(os.ReadFile(document))(t)
	changed := inDocument.ReplaceAllString(string(text), "${1}"+strings.ReplaceAll(strings.TrimSuffix(table, "\n"), "$", "$$")+"${2}")
	switch {
	case !inDocument.Match(text):
		t.Errorf("%s has no place for the table", document)
	case *update:
		if err := os.WriteFile(document, []byte(changed), 0o644); err != nil {
			t.Error(err)
		}
	case changed != string(text):
		t.Errorf("%s has another table; run: go test ./test/suites/clients -update\n%s", document, table)
	}
}

// keepRowIfSkipped copies the row of a client that cannot run here from the document.
func keepRowIfSkipped(t *testing.T, table *strings.Builder, name string) {
	t.Helper()
	if !t.Skipped() {
		return
	}
	text := kit.Must(os.ReadFile(document))(t)
	table.WriteString(regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(name) + ` \|.*\n`).FindString(string(text)))
}

// user is a session with its files.
type user struct {
	*harness.Laptop
	t       *testing.T
	desk    *desk
	files   harness.Credentials
	session api.SessionInfo
	up      *terminal // runs curfew up; or nil
}

func (d *desk) newUser(t *testing.T) *user {
	t.Helper()
	u := &user{Laptop: d.NewLaptop(t), t: t, desk: d}
	u.Env = []string{"CURFEW_AGENT=" + d.Gateway}
	u.session, u.files = d.CreateSession(t, "alice", time.Hour)
	return u
}

// kill ends the session, which must have a connection.
func (u *user) kill() {
	u.t.Helper()
	k, res := u.desk.KillJSON(u.t, u.session.ID.String(), "--reason", reason)
	if res.Code != 0 || k.Destroyed == 0 || !k.Verified {
		u.t.Errorf("kill: %+v\n%s", res, u.desk.Log())
	}
}

// signIn gives the user a new session for a key.
func (u *user) signIn(key session.Key) {
	u.t.Helper()
	made, err := u.desk.Control.CreateSession(u.t.Context(), api.CreateSessionRequest{Subject: "alice", Key: key, TTL: api.Seconds(time.Hour)})
	kit.Check(u.t, err)
	u.session = made.Session
}

// arguments are those of the programs: see client.mjs.
func (u *user) arguments(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return strings.Join([]string{host, port, u.files.Cert, u.files.Key, u.files.CA}, " ")
}

// cookie gives the user a session in a browser, and returns its cookie.
func (u *user) cookie() string {
	secret := strings.Repeat("s", 32) + u.session.ID.String()[:11]
	u.signIn(sha256.Sum256([]byte("curfew session cookie live.curfew.test " + secret)))
	return "__Host-curfew-session=" + secret
}

// file returns the path of another file of the user's key.
func (u *user) file(name string) string { return filepath.Join(filepath.Dir(u.files.Key), name) }
