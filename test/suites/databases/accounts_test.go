// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// accountServer is a kind of server that accepts Curfew's certificates.
type accountServer struct {
	name  string
	start func(testing.TB, peers.Show) *peers.Trusting
	*dialect
}

var accountServers = []accountServer{
	{"mysql", peers.TrustingMySQL, mysqlDialect(filepath.Join(peers.MySQLPrograms, "mysql"))},
	{"mariadb", peers.TrustingMariaDB, mysqlDialect("mariadb")},
	{"postgres", peers.TrustingPostgres, postgresDialect},
	{"pgbouncer", peers.TrustingPgBouncer, postgresDialect},
	{"redis", peers.TrustingRedis, redisDialect},
	{"valkey", peers.TrustingValkey, redisDialect},
}

// accountChecks run for each server, one after the other. A check undoes its changes to the server.
var accountChecks = []struct {
	name    string
	servers string // separated by spaces; empty: all
	run     func(*testing.T, *accountFixture)
}{
	{"PersonIsNamed", "", testPersonIsNamed}, // first, because the trail sums up a session's later connections
	{"ClientsNeedNoPassword", "", testClientsNeedNoPassword},
	{"UserNameChoosesTheAccount", "", testUserNameChoosesTheAccount},
	{"UnknownDatabaseIsTheUsersError", "mysql mariadb postgres pgbouncer", testUnknownDatabaseIsTheUsersError},
	{"SecondUserParameterGivesNoAccount", "postgres pgbouncer", testSecondUserParameterGivesNoAccount},
	{"ChangeUserIsRefused", "mysql mariadb", testChangeUserIsRefused},
	{"ChangeToTheSameUser", "mysql mariadb", testChangeToTheSameUser},
	{"LateAuthChoosesTheAccount", "redis", testLateAuthChoosesTheAccount},
	{"ApplicationName", "postgres pgbouncer", testApplicationName},
	{"PrintedLinesWork", "mysql mariadb postgres pgbouncer redis", testPrintedLinesWork},
	{"CancelAsFollowsItsFile", "mariadb", testCancelAsFollowsItsFile},
	{"UploadHidesNoCommand", "mysql mariadb", testUploadHidesNoCommand},
	{"RedisKeepsTheAccount", "redis valkey", testRedisKeepsTheAccount},
	{"OwnPasswordFailsAtTheServer", "", testOwnPasswordFailsAtTheServer},
	{"OlderPasswordOpensNothing", "", testOlderPasswordOpensNothing},
	{"DoctorFindsANamesake", "mysql mariadb", testDoctorFindsANamesake},
	{"ForcedUserIsOutOfReach", "pgbouncer", testForcedUserIsOutOfReach},
	{"DoctorLooksBehindAPooler", "pgbouncer", testDoctorLooksBehindAPooler},
	{"DoctorFindsRolesToTakeOver", "postgres", testDoctorFindsRolesToTakeOver},
	{"DoctorFindsARoleWithoutLogin", "postgres", testDoctorFindsARoleWithoutLogin},
	{"SQLSuitsARoleAndAnotherMode", "mariadb", testSQLSuitsARoleAndAnotherMode},
	{"LockedRoleIsExplained", "mysql", testLockedRoleIsExplained},
	{"StepsWidenNoUser", "redis valkey", testStepsWidenNoUser},
	{"ReloadEndsAWaitingConnection", "redis", testReloadEndsAWaitingConnection},
	{"AccountMayAskForInfo", "redis valkey", testAccountMayAskForInfo},
	{"SettingsFileKeepsTheDefaultUser", "redis", testSettingsFileKeepsTheDefaultUser},
	{"CertificateIsCheckedByItsAuthority", "mysql postgres redis", testCertificateIsCheckedByItsAuthority},
	{"GuideOnAccounts", "postgres", testGuideOnAccounts},
	{"GuideOnStatements", "postgres", testGuideOnStatements},
	{"StolenLaptopOpensNothing", "", testStolenLaptopOpensNothing},
	{"OlderClientIsRefused", "redis", testOlderClientIsRefused},
	{"KillCancels", "", testKillCancels},
	{"KillEndsAStubbornStatement", "postgres pgbouncer", testKillEndsAStubbornStatement},
	{"KillFindsAStatementBehindAPooler", "pgbouncer", testKillFindsAStatementBehindAPooler},
	{"KillEndsAProcedure", "mysql mariadb", testKillEndsAProcedure},
	{"CancelUserCanOnlyEndThreads", "mysql mariadb", testCancelUserCanOnlyEndThreads},
	{"DoctorTriesTheCancelProcedure", "mysql mariadb", testDoctorTriesTheCancelProcedure},
	{"FailedCancelIsTriedAgain", "mariadb", testFailedCancelIsTriedAgain},
	{"StatementIsStoppedAfterACrash", "mariadb postgres", testStatementIsStoppedAfterACrash},
	{"DoctorChecksTheInterval", "postgres", testDoctorChecksTheInterval},
	{"KillPassesAUselessCancelAs", "mariadb", testKillPassesAUselessCancelAs},
	{"LosingAnAccountEndsItsConnections", "", testLosingAnAccountEndsItsConnections},
	{"OPADecidesForEachAccount", "postgres", testOPADecidesForEachAccount},
	{"RotationCutsNothing", "mysql pgbouncer", testRotationCutsNothing}, // their cancels need a certificate
	{"UpgradeCutsNothing", "", testUpgradeCutsNothing},
	{"UntrustedAuthorityIsExplained", "", testUntrustedAuthorityIsExplained},
	{"UntrustedAuthorityDoesNotBlockTheGateway", "mysql mariadb", testUntrustedAuthorityDoesNotBlockTheGateway},
	{"DoctorFindsAWayAround", "", testDoctorFindsAWayAround},
	{"DoctorSeesARepairAtOnce", "mariadb", testDoctorSeesARepairAtOnce},
	{"DoctorWaitsForAFarServer", "mariadb postgres", testDoctorWaitsForAFarServer},
	{"StoredPasswords", "mysql mariadb postgres", testStoredPasswords},
}

// TestAccounts has servers whose settings for certificates are only those that "curfew authority show" prints.
func TestAccounts(t *testing.T) {
	t.Parallel()
	java := &javaClasses{source: "programs/WhoAmI.java", dir: t.TempDir()}
	if kit.Selects(true) {
		t.Run("older-redis", testOlderRedis)
	}
	for _, s := range accountServers {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			f := newAccountFixture(t, s)
			f.java = java
			for _, c := range accountChecks {
				applies := c.servers == "" || slices.Contains(strings.Fields(c.servers), s.name)
				isLong := c.name != "PersonIsNamed" && c.name != "KillCancels"
				if applies && kit.Selects(isLong) {
					t.Run(c.name, func(t *testing.T) { c.run(t, f) })
				}
			}
		})
	}
}

// The accounts of the services. Only the owner may write.
const (
	reader = "reader"
	owner  = "owner"

	readerAccount = "{name: reader, allow: true}"
	bothAccounts  = readerAccount + `, {name: owner, allow: 'identity.subject.startsWith("dba-")'}`
)

// Roles begin the names of people. An intern has only the account reader.
const (
	dba    = "dba"
	intern = "intern"
)

// leftover is a password that a client still has in its settings. No server knows it.
const leftover = "leftover"

// whoAmI has the statement that prints the account, by protocol.
var whoAmI = map[string]string{
	"postgres": "SELECT current_user",
	"mysql":    "SELECT substring_index(current_user(), '@', 1)",
	"redis":    "ACL WHOAMI",
}

// grants give the accounts their rights to the test's data, by protocol.
var grants = map[string][]string{
	"postgres": {"GRANT SELECT ON counter TO reader", "GRANT ALL ON counter TO owner"},
	"mysql":    {"GRANT SELECT ON shop.* TO reader", "GRANT ALL ON shop.* TO owner"},
	"redis":    {"ACL SETUSER owner ~* +@list"},
}

// accountFixture is a server that trusts an authority, and an agent with two services for it.
type accountFixture struct {
	*fixture
	trusting  *peers.Trusting
	trusted   service // its authority is the one that the server trusts
	untrusted service
	connector string // for which show prints the settings, or ""
	// dbas and interns have a client for each way to the trusted service. No check ends their sessions.
	dbas, interns []*client
}

func newAccountFixture(t *testing.T, s accountServer) *accountFixture {
	t.Helper()
	f := &accountFixture{
		fixture:   &fixture{name: s.name, dialect: s.dialect},
		trusted:   service{name: "db", tls: true, accounts: bothAccounts, authority: newAuthority(t)},
		untrusted: service{name: "untrusted", tls: true, accounts: readerAccount, authority: newAuthority(t)},
	}
	f.trusting = s.start(t, func(path string, flags ...string) peers.Parts {
		return f.show(t, f.trusted.authority, path, flags...)
	})
	f.nameless = f.trusting.Nameless
	f.db, f.adminAddr, f.services = f.trusting.Database, f.trusting.AdminAddr, []service{f.trusted}
	f.untrusted.upstream = f.trusting.RemoteAddr
	f.admin().mustRun(t, slices.Concat(f.schema, grants[f.protocol])...)
	f.connectObserver(t)
	f.agent = f.startAgent(t, harness.Config{Extra: harness.SlowHandshakes}, f.trusted, f.untrusted)
	f.dbas, f.interns = f.newStaffOnEachWay(t, dba), f.newStaffOnEachWay(t, intern)
	return f
}

// curfewOutput runs a command that needs no agent.
func curfewOutput(t *testing.T, args ...string) []byte {
	t.Helper()
	return []byte(newLaptop(t).MustCurfew(t, args...).Stdout)
}

// newAuthority returns the file of a new authority.
func newAuthority(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "db.authority")
	curfewOutput(t, "authority", "create", file)
	return file
}

// show returns what "curfew authority show" prints for a service with both accounts.
func (f *accountFixture) show(t *testing.T, authority, path string, flags ...string) peers.Parts {
	t.Helper()
	config := filepath.Join(t.TempDir(), "curfew.yaml")
	name, way := "db", `listen: ["127.0.0.1:8444"]`
	if f.connector != "" {
		name, way = "db."+f.connector, "connectors: {}"
	}
	writeFile(t, config, fmt.Sprintf(`listen: ["127.0.0.1:8443"]
url: https://127.0.0.1:8443
user: nobody
cluster: {listen: "127.0.0.1:7946"}
services:
  - {name: db, protocol: %s, %s, upstream: "127.0.0.1:1", upstream_tls: {server_name: localhost},
     allow: true, authority_file: %q, accounts: [%s]}
`, f.protocol, way, authority, bothAccounts))
	var shown struct {
		Parts []struct{ Name, Content string }
	}
	args := []string{"authority", "show", name, "--config", config, "--path", path, "-o", "json"}
	out := curfewOutput(t, append(args, flags...)...)
	if err := json.Unmarshal(out, &shown); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	parts := peers.Parts{}
	for _, part := range shown.Parts {
		parts[part.Name] = part.Content
	}
	return parts
}

// writeFile replaces a file in one step.
func writeFile(t *testing.T, path, content string) {
	t.Helper()
	kit.Check(t, errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path)))
}

// newStaffOnEachWay returns the clients of one session. The first uses the service's own port, the second a local one.
func (f *accountFixture) newStaffOnEachWay(t *testing.T, role string) []*client {
	t.Helper()
	clients := []*client{f.agent.newStaff(t, cell{ownPort, f.trusted}, role)}
	for _, at := range f.cells() {
		if at.way != direct && at.way != ownPort {
			clients = append(clients, clients[0].at(t, at))
		}
	}
	return clients
}

// at returns a client with the same session in another cell.
func (c *client) at(t *testing.T, at cell) *client {
	t.Helper()
	other := c.agent.clientOf(t, at, c.laptop, c.session).as(c.account)
	other.subject = c.subject
	return other
}

// newStaff returns the client of a new person with a role. It asks for the account reader, without a password.
func (a *agent) newStaff(t *testing.T, at cell, role string) *client {
	t.Helper()
	return a.newClientOf(t, at, role+"-"+strings.ToLower(rand.Text()[:8])).as(peers.Account{User: reader})
}

// asking returns the client with another user name. Clients of Redis send a name only with a password.
func (c *client) asking(user string) *client {
	if c.protocol == "redis" {
		return c.as(peers.Account{User: user, Password: leftover})
	}
	return c.as(peers.Account{User: user})
}

// whoAmI returns the account of a new connection, or the client's errors.
func (c *client) whoAmI(t *testing.T) string {
	t.Helper()
	out, _ := c.run(t, whoAmI[c.protocol])
	return out
}

func (c *client) wantAccount(t *testing.T, account string) {
	t.Helper()
	if got := c.whoAmI(t); got != account {
		t.Errorf("%s, as %q: got %q, want the account %s", c.cell, c.account.User, got, account)
	}
}

// wantRefusal checks that a new connection fails with a text.
func (c *client) wantRefusal(t *testing.T, text string) {
	t.Helper()
	got := c.whoAmI(t)
	if !strings.Contains(strings.ReplaceAll(got, "\nHINT:  ", ". "), text) || hasAccount(got) {
		t.Errorf("%s, as %q: got %q, want the error %q", c.cell, c.account.User, got, text)
	}
}

// hasAccount reports whether a client's output has an answer to whoAmI.
func hasAccount(output string) bool {
	lines := strings.Fields(strings.ReplaceAll(output, " ", "_"))
	return slices.Contains(lines, reader) || slices.Contains(lines, owner) || slices.Contains(lines, "default")
}

// lasting is a connection that stays open between statements.
type lasting struct {
	*program
	identify string // prints the server's ID of the connection
	id       string
	asked    int
}

// stay opens a connection.
func (c *client) stay(t *testing.T) *lasting {
	t.Helper()
	l := &lasting{program: c.open(t), identify: map[string]string{
		"postgres": "SELECT 1;", // psql exits without its connection
		"mysql":    "SELECT connection_id();",
		"redis":    "CLIENT ID",
	}[c.protocol]}
	l.id = l.ask(t)
	return l
}

func (l *lasting) ask(t *testing.T) string {
	t.Helper()
	l.send(t, l.identify)
	l.asked++
	return l.waitFor(t, fmt.Sprintf(`\A(?:(.*)\n){%d}`, l.asked))[1]
}

// wantOpen checks that the connection answers, and that the client has not replaced it.
func (l *lasting) wantOpen(t *testing.T) {
	t.Helper()
	if got := l.ask(t); got != l.id {
		t.Errorf("the connection %s was cut: %s", l.id, l.Output())
	}
}
