// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// change runs a statement as the administrator, and another one when the test ends.
func (f *accountFixture) change(t *testing.T, do, undo string) {
	t.Helper()
	f.ask(t, do)
	t.Cleanup(func() { f.ask(t, undo) })
}

// withoutInterval keeps PostgreSQL from stopping the statements of lost clients by itself.
func (f *accountFixture) withoutInterval(t *testing.T) {
	const set = "ALTER ROLE owner SET client_connection_check_interval = "
	if f.protocol == "postgres" {
		f.change(t, set+"0", set+"'1s'")
	}
}

func (a *agent) newOwner(t *testing.T, s service) *client {
	return a.newStaff(t, cell{ownPort, s}, dba).asking(owner)
}

// wantKill kills the client's user. Right afterwards, the server must have so many writes.
func (c *client) wantKill(t *testing.T, code, writes int) {
	t.Helper()
	if res := c.agent.Curfew(t, "kill", "--subject", c.subject); res.Code != code {
		t.Errorf("the kill should exit with %d: %+v", code, res)
	}
	if got := c.ask(t, c.writers); got != fmt.Sprint("blocked_clients:", writes) {
		t.Errorf("after the kill: %s, want %d", got, writes)
	}
}

func (c *client) waitStatementRecord(t *testing.T, reason string) {
	t.Helper()
	harness.Eventually(t, "the record "+reason, func() error {
		out := c.agent.MustCurfew(t, "audit", "--action", api.AuditStatement, "--session", c.session, "-o", "json").Stdout
		if !strings.Contains(out, `"`+reason+`"`) {
			return errors.New(out)
		}
		return nil
	})
}

func (a *agent) wantAdvice(t *testing.T, text string, want bool) {
	t.Helper()
	checks, err := a.Control.Checks(t.Context())
	if err != nil || strings.Contains(fmt.Sprint(checks), text) != want {
		t.Errorf("advice about %q should be %t: %v, %v", text, want, checks, err)
	}
}

func testKillEndsAStubbornStatement(t *testing.T, f *accountFixture) {
	c := f.agent.newOwner(t, f.trusted)
	release := f.blockWrites(t)
	c.beginStubbornWrite(t)

	c.wantKill(t, 0, 0)
	release(0)
}

// The pooler ignores the cancel for a client that has gone. A colleague has the same account, and must not be hit.
func testKillFindsAStatementBehindAPooler(t *testing.T, f *accountFixture) {
	c := f.agent.newStaff(t, cell{localPort, f.trusted}, dba).asking(owner) // its end looks like an orderly one
	colleague := f.agent.newOwner(t, f.trusted)
	release := f.blockWrites(t)

	p := c.open(t, "SET client_connection_check_interval = 0", f.write)
	f.waitAnswer(t, f.writers, "blocked_clients:1")
	p.waitFor(t, f.notice) // with unread data, its end would be a reset
	harness.Signal(t, p.Process.Process.Pid, syscall.SIGKILL)
	c.waitStatementRecord(t, "may-run")

	// A statement that begins at about the same time would be reported, too.
	listed := f.ask(t, "SELECT now()::text")
	f.waitAnswer(t, "SELECT (now() - '"+listed+"' > '0.4s')::text", "true")
	colleague.open(t, f.write)
	f.waitAnswer(t, f.writers, "blocked_clients:2")
	c.wantKill(t, 0, 1)
	release(1)
}

// beginProcedure begins a write that runs with the rights of the administrator. Call blockWrites before.
func (f *accountFixture) beginProcedure(t *testing.T, c *client) {
	f.change(t, "CREATE PROCEDURE job() "+sqlWrite, "DROP PROCEDURE job")
	c.open(t, "CALL job()")
	f.waitAnswer(t, f.writers, "blocked_clients:1")
}

func testKillEndsAProcedure(t *testing.T, f *accountFixture) {
	c := f.agent.newOwner(t, f.trusted)
	release := f.blockWrites(t)
	f.beginProcedure(t, c)

	c.wantKill(t, 0, 0)
	release(0)
	f.agent.wantAdvice(t, "procedures", false)
}

// applySQL runs the SQL of "curfew authority show" once more.
func (f *accountFixture) applySQL(t *testing.T) {
	t.Helper()
	f.admin().mustRun(t, f.show(t, f.trusted.authority, "unused")["sql"])
}

// A compromised proxy process can log in as curfew_cancel. The test uses a password in place of its certificate.
func testCancelUserCanOnlyEndThreads(t *testing.T, f *accountFixture) {
	user := peers.Account{User: "curfew_cancel", Password: "only-for-this-test"}
	f.ask(t, fmt.Sprintf("ALTER USER %s IDENTIFIED BY '%s' REQUIRE NONE", user.User, user.Password))
	t.Cleanup(func() { f.applySQL(t) })

	config := mysql.NewConfig()
	config.Addr = f.adminAddr
	config.User = user.User
	config.Passwd = user.Password
	connector := kit.Must(mysql.NewConnector(config))(t)
	db := sql.OpenDB(connector)
	defer db.Close()

	for statement, want := range map[string]string{
		"SET GLOBAL init_connect = ''":             "Error 1227",
		"SELECT * FROM shop.counter":               "Error 1142",
		"SELECT * FROM mysql.user":                 "Error 1142",
		"DROP PROCEDURE curfew_cancel.end_thread":  "Error 1370",
		"CREATE PROCEDURE curfew_cancel.p() DO 1":  "Error 1044",
		"CALL curfew_cancel.end_thread(999999999)": "Error 1094",
		"CALL curfew_cancel.end_thread(999999998)": "Error 1094", // a second call runs the cached procedure
	} {
		if _, err := db.ExecContext(t.Context(), statement); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", statement, err, want)
		}
	}

	// Other users can call the procedure if they have a global EXECUTE, as the administrator has.
	bystander := kit.Must(db.Conn(t.Context()))(t)
	defer bystander.Close()

	var id int
	kit.Check(t, bystander.QueryRowContext(t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
	f.admin().run(t, fmt.Sprintf("CALL curfew_cancel.end_thread(%d)", id))
	if _, err := bystander.ExecContext(t.Context(), "DO 1"); err != nil {
		t.Errorf("the procedure has ended a thread for another caller: %v", err)
	}
}

func testDoctorTriesTheCancelProcedure(t *testing.T, f *accountFixture) {
	const remedy = "apply the SQL"
	f.ask(t, "DROP PROCEDURE curfew_cancel.end_thread")
	f.agent.wantAdvice(t, remedy, true)

	f.applySQL(t)
	f.agent.wantAdvice(t, "procedures", false)
}

// The cancel fails in an old process, when policy cuts the connection. Then the agent restarts.
func testFailedCancelIsTriedAgain(t *testing.T, f *accountFixture) {
	const unlock = "ALTER USER curfew_cancel ACCOUNT UNLOCK"
	f.change(t, "ALTER USER curfew_cancel ACCOUNT LOCK", unlock)
	s := f.trusted
	a := f.startAgent(t, harness.Config{}, s)
	a.wantAdvice(t, "procedures", true)

	c := a.newOwner(t, s)
	release := f.blockWrites(t)
	f.beginProcedure(t, c)
	a.Upgrade(t)
	s.accounts = readerAccount + ", {name: owner, allow: false}"
	a.reload(t, s)
	c.waitStatementRecord(t, "may-run")
	c.wantKill(t, exitLeft, 1)

	a.Stop(t)
	a.Run(t)
	c.wantKill(t, exitLeft, 1)
	if out := a.Curfew(t, "status").Stdout; !strings.Contains(out, "1 may still be running") {
		t.Errorf("status: %s", out)
	}

	f.ask(t, unlock)
	a.Curfew(t, "kill", "--subject", c.subject)
	release(0)
	c.waitStatementRecord(t, "stopped")
}

func testStatementIsStoppedAfterACrash(t *testing.T, f *accountFixture) {
	f.withoutInterval(t)
	a := f.startAgent(t, harness.Config{}, f.trusted)
	c := a.newOwner(t, f.trusted)
	release := f.blockWrites(t)
	c.beginWrite(t)

	harness.Signal(t, a.ProxyPID(t), syscall.SIGKILL)
	f.waitNoWriter(t)
	c.waitStatementRecord(t, "stopped")
	c.wantKill(t, 0, 0)
	release(0)
}

func testDoctorChecksTheInterval(t *testing.T, f *accountFixture) {
	f.agent.wantAdvice(t, "client_connection_check_interval", false)
	f.withoutInterval(t)
	f.agent.wantAdvice(t, "client_connection_check_interval", true)
}
