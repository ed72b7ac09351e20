// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// wantNoBackDoor tries a password where Curfew's own logins never go: from another host, at the Unix socket, behind the
// pooler, and for replication.
func (f *accountFixture) wantNoBackDoor(t *testing.T, account peers.Account) {
	t.Helper()
	switch f.protocol {
	case "mysql":
		remote := f.directClient().as(account)
		remote.setAddr(f.trusting.RemoteAddr)
		remote.wantRefusal(t, "Access denied")

	case "postgres":
		host, port, _ := net.SplitHostPort(f.adminAddr)
		for _, way := range []string{"host=" + host, "host=" + f.trusting.Socket} {
			for _, kind := range []string{"dbname=shop", "replication=true"} {
				dsn := fmt.Sprintf("%s %s port=%s user=%s sslmode=disable", way, kind, port, account.User)
				got := start(t, command(t, "psql", []string{"-XAtw", dsn}, "PGPASSWORD="+account.Password)).finish(t)
				if !regexp.MustCompile(`pg_hba.conf rejects|Peer authentication failed`).MatchString(got) {
					t.Errorf("%s: the server does not turn the user away: %q", dsn, got)
				}
			}
		}
	}
}

func testOlderPasswordOpensNothing(t *testing.T, f *accountFixture) {
	f.wantNoWayAround(t, peers.Namesake, f.interns[0].keys)
	f.wantNoBackDoor(t, peers.Namesake)
	f.wantNoBackDoor(t, peers.Account{User: peers.Namesake.User})

	f.agent.wantFindings(t, map[string]string{"db/reader": ""})
	f.agent.wantAdvice(t, "other logins db true not checked: users with other names", true)
	f.agent.wantAdvice(t, "couldn't check whether", false)
}

func testDoctorFindsANamesake(t *testing.T, f *accountFixture) {
	f.change(t, "CREATE USER owner@'10.9.%' IDENTIFIED BY 'newer'", "DROP USER owner@'10.9.%'")
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": `at host '10.9.%', doesn't require a certificate`})

	f.ask(t, "DROP VIEW curfew_cancel.open_hosts")
	f.agent.wantAdvice(t, "couldn't check whether owner has a password", true)

	f.applySQL(t)
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": ""})
}

func testDoctorLooksBehindAPooler(t *testing.T, f *accountFixture) {
	host, port, _ := net.SplitHostPort(f.adminAddr)
	overTCP := fmt.Sprintf("host=%s port=%s dbname=postgres user=%s password=%s", host, port, peers.Bob.User,
		peers.Bob.Password)
	atSocket := fmt.Sprintf("host=%s port=%s", f.trusting.Socket, port)

	use := f.poolerDatabases(t)

	// Applications have the name postgres.
	undo := f.trusting.Edit(t, peers.PoolerRules, func(old string) string {
		return strings.ReplaceAll(old, ",postgres", "")
	})
	use("curfew_doctor = dbname=postgres " + atSocket + "\npostgres = " + overTCP)
	f.agent.wantFindings(t, map[string]string{"db/reader": ""})
	f.agent.wantAdvice(t, "couldn't check whether", false)
	undo()

	// Earlier steps had no curfew_doctor.
	use("postgres = " + overTCP)
	f.agent.wantFindings(t, map[string]string{"db/reader": "lets the pooler log in as reader with a password"})

	use("")
	f.agent.wantAdvice(t, "the account has (no such database: postgres)", true)

	// The pooler refuses the first login to curfew_doctor, and lets the second one wait.
	use("* = " + atSocket)
	f.agent.wantFindings(t, map[string]string{"db/reader": ""})
	f.agent.wantAdvice(t, "couldn't check whether", false)
}

// poolerDatabases returns a function that replaces the pooler's databases but shop, until the test ends. It drops them
// first, because a reload does not take user= from a database.
func (f *accountFixture) poolerDatabases(t *testing.T) func(lines string) {
	var original string
	use := func(lines string) {
		f.trusting.Edit(t, peers.PoolerFile, func(old string) string {
			original = cmp.Or(original, old)
			return regexp.MustCompile(`(?m)^(postgres|curfew_doctor) = .*\n`).ReplaceAllString(original, "")
		})
		f.trusting.Edit(t, peers.PoolerFile, func(old string) string {
			return strings.Replace(old, "[pgbouncer]\n", lines+"\n[pgbouncer]\n", 1)
		})
	}

	t.Cleanup(func() {
		use("")
		f.trusting.Edit(t, peers.PoolerFile, func(string) string { return original })
	})
	return use
}

func testForcedUserIsOutOfReach(t *testing.T, f *accountFixture) {
	_, port, _ := net.SplitHostPort(f.adminAddr)
	forced := fmt.Sprintf("host=%s port=%s dbname=shop user=%s password=%s\n", f.trusting.Socket, port,
		peers.Bob.User, peers.Bob.Password)
	f.poolerDatabases(t)("app = " + forced + "curfew_doctor = " + forced)

	c := f.interns[0]
	cmd := c.command(t, c, whoAmI["postgres"])
	for i, arg := range cmd.Args {
		cmd.Args[i] = strings.Replace(arg, "dbname=shop", "dbname=app", 1)
	}
	if got := start(t, cmd).finish(t); !strings.Contains(got, "login rejected") {
		t.Errorf("the application's database answers %q", got)
	}

	f.agent.wantFindings(t, map[string]string{"db/reader": `is mapped to the "` + peers.Bob.User})
	f.agent.wantAdvice(t, "a pooler's databases with user=", true)
}

func testDoctorFindsRolesToTakeOver(t *testing.T, f *accountFixture) {
	const administers = "owner can administer roles"
	f.change(t, "CREATE ROLE staff ROLE owner", "DROP ROLE staff")
	f.change(t, "GRANT reader TO owner", "REVOKE reader FROM owner")
	f.agent.wantFindings(t, map[string]string{"db/owner": ""})
	f.agent.wantAdvice(t, administers, false)

	f.change(t, "ALTER ROLE staff CREATEROLE", "ALTER ROLE staff NOCREATEROLE")
	f.agent.wantAdvice(t, administers, true)

	f.ask(t, "GRANT app TO staff")
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": `belongs to "app"`})

	f.change(t, "ALTER ROLE owner SUPERUSER", "ALTER ROLE owner NOSUPERUSER")
	f.agent.wantFindings(t, map[string]string{"db/owner": ""})
	f.agent.wantAdvice(t, administers, true)
}

func testDoctorFindsARoleWithoutLogin(t *testing.T, f *accountFixture) {
	f.change(t, "ALTER ROLE owner NOLOGIN", "ALTER ROLE owner LOGIN")
	f.change(t, "REVOKE CONNECT ON DATABASE postgres FROM public", "GRANT CONNECT ON DATABASE postgres TO public")

	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": "not permitted to log in"})
	f.agent.wantAdvice(t, "permission denied for database", true)
}

func testSQLSuitsARoleAndAnotherMode(t *testing.T, f *accountFixture) {
	f.ask(t, "REVOKE SELECT ON curfew_cancel.open_hosts FROM owner@'%'")
	f.change(t, "CREATE ROLE owner", "DROP ROLE owner")

	sql := f.show(t, f.trusted.authority, "unused")["sql"]
	if mode := f.admin().mustRun(t, "SET sql_mode = ORACLE;\n"+sql+"SELECT @@sql_mode"); !strings.Contains(mode, "ORACLE") {
		t.Errorf("the SQL leaves the mode %q", mode)
	}

	f.agent.wantFindings(t, map[string]string{"db/owner": ""})
	f.agent.wantAdvice(t, "couldn't check whether", false)
}

func testLockedRoleIsExplained(t *testing.T, f *accountFixture) {
	f.change(t, "ALTER USER owner ACCOUNT LOCK", "ALTER USER owner ACCOUNT UNLOCK") // as CREATE ROLE leaves it
	f.dbas[0].asking(owner).wantRefusal(t, "Account is locked. Contact your administrator.")
}

func testStepsWidenNoUser(t *testing.T, f *accountFixture) {
	f.admin().mustRun(t, "ACL SETUSER reader resetkeys ~public:*")
	defer f.admin().mustRun(t, "ACL SETUSER reader ~*")

	steps := f.show(t, f.trusted.authority, "unused")["redis-cli"]
	f.admin().mustRun(t, regexp.MustCompile(`(?m)^ACL SETUSER .*`).FindAllString(steps, -1)...)

	if got := f.admin().mustRun(t, "ACL GETUSER reader"); strings.Contains(got, "~*") {
		t.Errorf("the user may use all keys: %s", got)
	}
}

func testReloadEndsAWaitingConnection(t *testing.T, f *accountFixture) {
	a := f.startAgent(t, harness.Config{}, f.trusted)
	c := a.newStaff(t, cell{localPort, f.trusted}, dba)
	kept := c.dial(t)
	ended := c.dial(t)
	time.Sleep(1500 * time.Millisecond) // the silence is under test: the proxy looks once a second

	a.reload(t, f.trusted)
	kept.send(redisCommand("AUTH owner x"))
	if line, err := bufio.NewReader(kept).ReadString('\n'); line != "+OK\r\n" {
		t.Errorf("after a reload without a change: %q, %v", line, err)
	}

	moved := f.trusted
	moved.upstream = freeAddr(t)
	a.reload(t, moved)
	ended.send(redisCommand("AUTH owner x"))
	if line, err := bufio.NewReader(ended).ReadString('\n'); !strings.Contains(line, "just changed") {
		t.Errorf("after a change of the upstream: %q, %v", line, err)
	}
}

func testAccountMayAskForInfo(t *testing.T, f *accountFixture) {
	if got, _ := f.interns[0].run(t, "INFO server"); !strings.Contains(got, "redis_version") {
		t.Errorf("INFO: %q", got)
	}
}

// testSettingsFileKeepsTheDefaultUser has the steps for a server that cannot rewrite its file.
func testSettingsFileKeepsTheDefaultUser(t *testing.T, f *accountFixture) {
	dir := t.TempDir()
	port := peers.FreePort(t)
	writeFile(t, dir+"/redis.conf", fmt.Sprintf("bind 127.0.0.1\nport %d\nsave ''\nrequirepass %s\n%s",
		port, peers.Alice.Password, f.show(t, f.trusted.authority, f.db.CA)["redis.conf"]))
	start(t, command(t, peers.Find(t, peers.NewRedisServer), []string{dir + "/redis.conf"})).waitFor(t, "(?i)ready to accept")

	application := f.directClient()
	application.setAddr(fmt.Sprint("127.0.0.1:", port))
	if got := application.mustRun(t, "ACL GETUSER reader"); !strings.Contains(got, "+info") {
		t.Errorf("the application gets %q", got)
	}
}

func testCertificateIsCheckedByItsAuthority(t *testing.T, f *accountFixture) {
	checked := func(name, settings, authority string) service {
		return service{name: name, upstream: f.db.TLSAddr, accounts: readerAccount, authority: authority,
			extra: ", upstream_tls: {server_name: other.curfew.test, " + settings + "}"}
	}
	stranger := selfsigned.NewAuthority(t).File("ca.pem")
	a := f.startAgent(t, harness.Config{},
		checked("ca-only", fmt.Sprintf("ca: %q, ca_only: true", f.db.CA), f.trusted.authority),
		checked("by-name", fmt.Sprintf("ca: %q", f.db.CA), newAuthority(t)),
		checked("stranger", fmt.Sprintf("ca: %q, ca_only: true", stranger), newAuthority(t)))

	wrongName := `valid for localhost.*set upstream_tls.server_name`
	if f.nameless {
		wrongName = `has no host name; set upstream_tls.ca_only: true`
	}
	a.wantFindings(t, map[string]string{
		"ca-only/reader": "", "by-name/reader": wrongName, "stranger/reader": `unknown authority.*set upstream_tls.ca to`,
	})
}
