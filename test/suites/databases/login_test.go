// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	curfew "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// testChangeUser changes to an account that is not in the server's cache, to one that is, and with a wrong password.
func testChangeUser(t *testing.T, c *client) {
	c.coolCache(t)
	args := []string{"programs/change_user.py", c.port, c.keys}
	for _, a := range []peers.Account{peers.Alice, peers.Bob, peers.Alice, {User: "bob", Password: "wrong"}} {
		args = append(args, a.User+":"+a.Password)
	}
	if got := start(t, command(t, "/usr/bin/python3", args)).finish(t); got != "bob@%\nalice@%\nerror 1045\n" {
		t.Errorf("%q", got)
	}
}

var passthrough = service{name: "passthrough", extra: ", passthrough: true"}

// testOwnTLS has clients that insist on TLS at a local port. Only with passthrough do they see the server's certificate.
func testOwnTLS(t *testing.T, f *fixture) {
	a := f.startAgent(t, harness.Config{}, plainService, passthrough)
	open := func(c *client, verify bool) *program {
		cmd := c.command(t, c)
		switch {
		case f.protocol == "postgres" && verify:
			cmd.Env = append(cmd.Env, "PGSSLMODE=verify-ca", "PGSSLROOTCERT="+f.db.CA)
		case f.protocol == "postgres":
			cmd.Env = append(cmd.Env, "PGSSLMODE=require")
		case verify:
			cmd.Args = append(cmd.Args, "--ssl-ca="+f.db.CA)
		}
		return start(t, cmd)
	}
	encrypted := map[string]string{
		"postgres": "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid();", "pgbouncer": `\conninfo`,
		"mysql": "SHOW STATUS LIKE 'Ssl_version';", "mariadb": "SHOW STATUS LIKE 'Ssl_version';",
	}[f.name]
	idleCode := 0
	if f.name == "pgbouncer" { // it would also close the connection during a statement
		idleCode = exitLeft
	}
	for s, wantCode := range map[service]int{plainService: 0, passthrough: idleCode} {
		c := a.newClient(t, cell{localPort, s})
		p := open(c, s == passthrough)
		p.send(t, encrypted)
		p.waitFor(t, `TLSv1\.3`)
		if _, res := a.KillJSON(t, c.session); res.Code != wantCode {
			t.Errorf("%s: kill: %+v", s.name, res)
		}
	}

	wantNormalEndsLeaveNothing(t, a.newClient(t, cell{localPort, passthrough}))

	c := a.newClient(t, cell{localPort, passthrough})
	release := c.blockWrites(t)
	c.beginWrite(t)
	c.wantOneMayRun(t)
	release(1)
}

// wantNormalEndsLeaveNothing is for passthrough. Servers close such connections with a FIN or a reset, by chance.
func wantNormalEndsLeaveNothing(t *testing.T, c *client) {
	t.Helper()
	for range 5 {
		c.mustRun(t, "SELECT 1")
	}
	kit.Eventually(t, "their end", func() bool {
		return !strings.Contains(c.agent.MustCurfew(t, "connections").Stdout, c.service.name)
	})
	c.agent.MustCurfew(t, "kill", c.session)
}

func (c *client) wantOneMayRun(t *testing.T) {
	t.Helper()
	if kill, res := c.agent.KillJSON(t, c.session); res.Code != exitLeft || kill.StatementsMayRun != 1 {
		t.Errorf("kill: %+v", res)
	}
}

// testPrintedCommands runs each command that "curfew status" prints, as a first login.
func testPrintedCommands(t *testing.T, f *fixture) {
	const askMySQL = " -u alice -Ne 'SELECT 42'"
	questions := map[string]string{"psql": " -Atc 'SELECT 42'", "redis-cli": " echo 42", "mariadb": askMySQL}
	if f.name == "mysql" {
		questions["mysql"] = askMySQL
	}
	path := strings.Join([]string{filepath.Dir(harness.Program(t)), peers.MySQLPrograms, os.Getenv("PATH")}, ":")
	for _, s := range f.services {
		c := f.newClient(t, cell{localPort, s})
		status := c.laptop.Command(t, "status", "-o", "json", s.name)
		status.Env = append(status.Env, "PGDATABASE=shop") // the pooler has no database postgres
		out, err := status.Output()
		var access curfew.Access
		if err := errors.Join(err, json.Unmarshal(out, &access)); err != nil || len(access.Ways) < 4 {
			t.Fatalf("status: %s, %v", out, err)
		}
		password := c.account.Password
		env := append(status.Env, "PATH="+path, "PGUSER=alice",
			"PGPASSWORD="+password, "MYSQL_PWD="+password, "REDISCLI_AUTH="+password)
		for _, way := range access.Ways {
			if question := questions[way.Program]; question != "" {
				f.coolCache(t)
				if got := start(t, command(t, "sh", []string{"-c", way.Line + question}, env...)).finish(t); got != "42\n" {
					t.Errorf("%s: %s", way.Line, got)
				}
			}
		}
	}
}
