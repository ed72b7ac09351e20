// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	curfew "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// These checks have clients that work with a direct connection, and must work alike with an account.

// testLateAuthChoosesTheAccount has connections that a pool has opened ahead.
func testLateAuthChoosesTheAccount(t *testing.T, f *accountFixture) {
	c := f.agent.newStaff(t, cell{localPort, f.trusted}, dba)
	used := c.dial(t)
	unused := c.dial(t)
	time.Sleep(1500 * time.Millisecond) // the silence is under test: the proxy looks once a second

	used.send(redisCommand("AUTH owner x") + redisCommand("ACL WHOAMI"))
	want := "+OK\r\n$5\r\nowner\r\n"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(used, got); err != nil || string(got) != want {
		t.Errorf("got %q, want %q: %v", got, want, err)
	}

	f.agent.MustCurfew(t, "kill", "--subject", c.subject, "--reason", "laptop stolen")
	if line, err := bufio.NewReader(unused).ReadString('\n'); !strings.Contains(line, "laptop stolen") {
		t.Errorf("after a kill, the silent connection reads %q: %v", line, err)
	}
}

// wantSameUserAgain sends COM_CHANGE_USER twice, with the client's own user name.
func (c *client) wantSameUserAgain(t *testing.T, account string) {
	t.Helper()
	login := c.account.User + ":" + leftover
	args := []string{"programs/change_user.py", c.port, c.keys, login, login, login}
	got := start(t, command(t, "/usr/bin/python3", args)).finish(t)
	if strings.Count(got, account+"@") != 2 {
		t.Errorf("%s, as %s: %q", c.cell, c.account.User, got)
	}
}

func testChangeToTheSameUser(t *testing.T, f *accountFixture) {
	for _, c := range f.interns {
		c.wantSameUserAgain(t, reader)
	}
	c := f.interns[0]
	c.asking("unlisted").wantSameUserAgain(t, reader)

	conn := logInToMySQL(t, c, 0)
	conn.play([]string{"SET @left = 1"})
	conn.write(0, "\x11reader\x00\x00shop\x00\x2d\x00mysql_native_password\x00")
	if result := conn.read(); result[0] != 0 {
		t.Fatalf("the change has failed: %q", result)
	}
	conn.play([]string{"DO IF(@left IS NULL, 1, (SELECT 1 UNION SELECT 2))"})

	const holders = "SELECT count(*) > 0 FROM performance_schema.session_connect_attrs WHERE attr_name = 'curfew_user' " +
		"AND processlist_id = (SELECT max(id) FROM information_schema.processlist WHERE user = 'reader')"
	if f.name == "mysql" && f.admin().mustRun(t, holders) != "1" {
		t.Error("after the change, the server no longer shows the person")
	}
}

const longName = "monthly report for the accounting department"

// applicationName returns what the server shows for a client that calls itself longName, with all notices.
func (c *client) applicationName(t *testing.T) string {
	cmd := c.command(t, c, "SHOW application_name")
	cmd.Env = append(cmd.Env, "PGAPPNAME="+longName)
	return strings.TrimSpace(start(t, cmd).finish(t))
}

func (c *client) wantPersonInName(t *testing.T) {
	t.Helper()
	got := c.applicationName(t)
	holder, rest, _ := strings.Cut(got, " ")
	if !strings.HasPrefix(holder, c.subject+"/") || rest == "" || !strings.HasPrefix(longName, rest) {
		t.Errorf("%s: the name is %q", c.cell, got)
	}
}

func testApplicationName(t *testing.T, f *accountFixture) {
	for _, c := range f.interns {
		if f.name == "pgbouncer" {
			c.wantPersonInName(t)
		} else if got := c.applicationName(t); got != longName {
			t.Errorf("%s: the name is %q", c.cell, got)
		}
	}
}

// testPrintedLinesWork runs the commands of curfew status and curfew env for a person with two accounts.
func testPrintedLinesWork(t *testing.T, f *accountFixture) {
	c := f.dbas[0]
	path := []string{filepath.Dir(harness.Program(t)), os.Getenv("PATH"), peers.MySQLPrograms}
	if f.name == "mysql" { // MariaDB has a program with this name, too
		slices.Reverse(path[1:])
	}
	run := func(line string) string {
		shell := c.laptop.Exec(t, "sh", "-c", line)
		shell.Env = append(shell.Env, "PATH="+strings.Join(path, ":"))
		if f.name == "pgbouncer" { // it serves only this database
			shell.Env = append(shell.Env, "PGDATABASE=shop")
		}
		p := start(t, shell)
		if !strings.HasPrefix(line, "curfew status") {
			p.send(t, whoAmI[f.protocol])
		}
		return p.finish(t)
	}

	var access curfew.Access
	if out := run("curfew status -o json db 2>/dev/null"); json.Unmarshal([]byte(out), &access) != nil {
		t.Fatal(out)
	}
	var lines []string
	for _, way := range access.Ways {
		otherProgram := way.Program == "mysql" && f.name != "mysql"
		if way.Program != "JDBC" && way.Program != "URL" && !otherProgram {
			lines = append(lines, way.Line)
		}
	}
	if f.protocol == "postgres" {
		lines = append(lines, `eval "$(curfew env db)" && psql`)
	}

	if len(lines) < 3 {
		t.Errorf("too few commands: %q", lines)
	}
	for _, line := range lines {
		if got := run(line); !slices.Contains(strings.Fields(got), reader) {
			t.Errorf("%s: %s", line, got)
		}
	}
}
