// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// library connects once with each client's settings. It returns the account of each connection, or its error.
type library func(t *testing.T, clients []*client) []string

// libraries has the clients of each protocol.
var libraries = map[string]map[string]library{
	"postgres": {"psql": oneByOne(askProgram), "pgx": oneByOne(askPgx), "JDBC": askJDBC, "psycopg2": askPsycopg2,
		"pg": askNode},
	"mysql": {"mariadb": oneByOne(askMySQLProgram("mariadb")), "Go": oneByOne(askGoDriver), "JDBC": askJDBC,
		"mysql": oneByOne(askMySQLProgram(filepath.Join(peers.MySQLPrograms, "mysql"))), "mysql2": askNode},
	"redis": {"redis-cli": oneByOne(askProgram), "redis-cli-3": oneByOne(askRESP3), "ioredis": askNode},
}

// testClientsNeedNoPassword has each client on each way in, with no password and with a leftover one.
func testClientsNeedNoPassword(t *testing.T, f *accountFixture) {
	logins := map[peers.Account]string{{User: owner}: owner, {User: owner, Password: leftover}: owner}
	if f.protocol == "redis" {
		logins = map[peers.Account]string{{}: reader, {Password: leftover}: reader, {User: owner, Password: leftover}: owner}
	}
	var clients []*client
	for _, c := range f.dbas {
		for login := range logins {
			clients = append(clients, c.as(login))
		}
	}
	for name, ask := range libraries[f.protocol] {
		t.Run(name, func(t *testing.T) {
			answers := ask(t, clients)
			for i, c := range clients {
				if want := logins[c.account]; answers[i] != want {
					t.Errorf("%s, %+v: got %q, want the account %s", c.cell, c.account, answers[i], want)
				}
			}
		})
	}
}

func oneByOne(ask func(*testing.T, *client) string) library {
	return func(t *testing.T, clients []*client) (answers []string) {
		for _, c := range clients {
			answers = append(answers, ask(t, c))
		}
		return answers
	}
}

func askProgram(t *testing.T, c *client) string { return c.whoAmI(t) }

// askMySQLProgram lets each of the two programs meet the other's server, too.
func askMySQLProgram(program string) func(*testing.T, *client) string {
	return func(t *testing.T, c *client) string {
		return strings.TrimSpace(start(t, mysqlDialect(peers.Find(t, program)).command(t, c, whoAmI["mysql"])).finish(t))
	}
}

func askRESP3(t *testing.T, c *client) string {
	cmd := redisCLI(t, c, whoAmI["redis"])
	cmd.Args = slices.Insert(cmd.Args, 1, "-3")
	return strings.TrimSpace(start(t, cmd).finish(t))
}

func askPgx(t *testing.T, c *client) string {
	config, err := pgconn.ParseConfig(postgresDSN(c) + fmt.Sprintf(" password='%s'", c.account.Password))
	kit.Check(t, err)
	config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{c.host}, nil }
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return err.Error()
	}
	defer conn.Close(ctx)
	result := conn.ExecParams(ctx, whoAmI["postgres"], nil, nil, nil, nil).Read()
	if result.Err != nil {
		return result.Err.Error()
	}
	return string(result.Rows[0][0])
}

func askGoDriver(t *testing.T, c *client) string {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	var account string
	if err := goDriver(t, c).QueryRowContext(ctx, whoAmI["mysql"]).Scan(&account); err != nil {
		return err.Error()
	}
	return account
}

// goDriver returns a pool of Go's driver for MySQL. It keeps no idle connection.
func goDriver(t *testing.T, c *client) *sql.DB {
	t.Helper()
	config := mysql.NewConfig()
	config.Net, config.Addr, config.DBName = "tcp", net.JoinHostPort(c.host, c.port), "shop"
	config.User, config.Passwd = c.account.User, c.account.Password
	if c.keys != "" {
		files := harness.Credentials{Cert: c.keyFile("cert.pem"), Key: c.keyFile("key.pem"), CA: c.keyFile("ca.pem")}
		config.TLS = files.TLS(t, "")
	}
	connector := kit.Must(mysql.NewConnector(config))(t)
	db := sql.OpenDB(connector)
	db.SetMaxIdleConns(0)
	t.Cleanup(func() { db.Close() })
	return db
}

func askJDBC(t *testing.T, clients []*client) []string {
	args := []string{"WhoAmI", whoAmI[clients[0].protocol]}
	for _, c := range clients {
		args = append(args, regexp.MustCompile(`&password=(&|$)`).ReplaceAllString(c.jdbcURL(c), "$1"))
	}
	return answersOf(t, start(t, clients[0].javaCommand(t, args...)), len(clients))
}

func askPsycopg2(t *testing.T, clients []*client) []string {
	peers.Need(t, "/usr/lib/python3/dist-packages/psycopg2/__init__.py")
	args := []string{"programs/who_am_i.py"}
	for _, c := range clients {
		args = append(args, fmt.Sprintf("%s hostaddr=%s password='%s'", postgresDSN(c), c.host, c.account.Password))
	}
	return answersOf(t, start(t, command(t, "/usr/bin/python3", args)), len(clients))
}

func askNode(t *testing.T, clients []*client) []string {
	peers.InstallNPM(t, "../clients/programs")
	protocol := clients[0].protocol
	args := []string{"programs/who_am_i.mjs", protocol, whoAmI[protocol]}
	for _, c := range clients {
		target, err := json.Marshal(map[string]string{"host": c.host, "port": c.port, "servername": c.serverName,
			"keys": c.keys, "user": c.account.User, "password": c.account.Password})
		kit.Check(t, err)
		args = append(args, string(target))
	}
	return answersOf(t, start(t, command(t, "node", args)), len(clients))
}

// answersOf returns the n answers of a program that prints "answer: TEXT" for each connection.
func answersOf(t *testing.T, p *program, n int) (answers []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(`(?m)^answer: (.*)$`).FindAllStringSubmatch(p.finish(t), -1) {
		answers = append(answers, match[1])
	}
	if len(answers) != n {
		t.Fatalf("%d answers for %d connections", len(answers), n)
	}
	return answers
}

// testPersonIsNamed checks that an operator can find the person behind a shared account.
func testPersonIsNamed(t *testing.T, f *accountFixture) {
	c := f.dbas[0].asking(owner)
	conn := c.stay(t)
	conn.finish(t)
	for _, action := range []string{api.AuditCertificate, api.AuditConnection, api.AuditClose} {
		r := c.waitRecord(t, action)
		if r.Subject != c.subject || r.Account != owner || r.Service != f.trusted.name {
			t.Errorf("the record does not name %s as %s: %+v", c.subject, owner, r)
		}
		if action == api.AuditConnection && f.protocol == "mysql" && fmt.Sprint(r.UpstreamConnection) != conn.id {
			t.Errorf("the record does not name the server's connection %s: %+v", conn.id, r)
		}
	}
	if f.protocol == "mysql" { // only the trail leads from the server's log to the person, so it must not sum up
		id := c.mustRun(t, "SELECT connection_id()")
		harness.WaitText(t, "server connection "+id+"\n", func() string { return c.agent.MustCurfew(t, "audit", "--session", c.session).Stdout })
	}
	if statement := personAtServer[f.name]; statement != "" {
		for _, c := range f.interns {
			if got := c.mustRun(t, statement); !strings.Contains(got, c.subject) {
				t.Errorf("%s: the server shows %q, not %s", c.cell, got, c.subject)
			}
		}
	}
}

// personAtServer has the statement that shows the person, for servers that can do so by default.
var personAtServer = map[string]string{
	"postgres": "SELECT client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
	"redis":    "CLIENT GETNAME",
	"valkey":   "CLIENT GETNAME",
	"mysql":    "SELECT attr_value FROM performance_schema.session_account_connect_attrs",
}

// waitRecord returns the first audit record of the client's session with an action.
func (c *client) waitRecord(t *testing.T, action string) (record api.AuditRecord) {
	t.Helper()
	harness.Eventually(t, "a record of the action "+action, func() error {
		var result api.AuditResult
		out := c.agent.MustCurfew(t, "audit", "--action", action, "--session", c.session, "-o", "json").Stdout
		if err := json.Unmarshal([]byte(out), &result); err != nil || len(result.Records) == 0 {
			return fmt.Errorf("%s, %v", out, err)
		}
		record = result.Records[0]
		return nil
	})
	return record
}
