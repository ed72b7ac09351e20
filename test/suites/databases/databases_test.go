// SPDX-License-Identifier: Apache-2.0

// Package databases compares real database clients through Curfew with direct connections. The servers have passwords
// and TLS, and the clients have their default settings.
//
// Subtests are named SERVER/CHECK/WAY-SERVICE, as in: go test -run TestDatabases/pgbouncer/Kill/up-tls
//
// TestMongoDB has its own servers and clients.
//
// TestAccounts has servers where Curfew logs the clients in. Its subtests are named SERVER/CHECK.
package databases

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestMain(m *testing.M) { harness.MainBusy(m) }

var postgresServer = server{name: "postgres", start: peers.SecurePostgres, dialect: postgresDialect}

var servers = []server{
	{name: "mysql", start: peers.SecureMySQL, dialect: mysqlDialect(filepath.Join(peers.MySQLPrograms, "mysql"))},
	{name: "mariadb", start: peers.SecureMariaDB, dialect: mysqlDialect("mariadb"), readsProxyHeader: true},
	postgresServer,
	{name: "pgbouncer", dialect: postgresDialect,
		start: func(t testing.TB) peers.Database { return peers.PgBouncer(t, peers.SecurePostgres(t)) }},
	{name: "redis", start: peers.SecureRedis, dialect: redisDialect},
}

type check struct {
	name      string
	protocols string // separated by spaces; empty: all
	run       func(*testing.T, *fixture)
}

// checks run for each server, one after the other. So a check has the server to itself.
var checks = []check{
	{"SameAnswers", "", testSameAnswers},
	{"Greeting", "mysql", inEachCell(testGreeting)},
	{"Interrupt", "", inEachCell(testInterrupt)},
	{"JDBCQueryTimeout", "postgres mysql", testJDBCQueryTimeout},
	{"Kill", "", inEachCell(testKill)},
	{"TLSByDefault", "postgres mysql", testTLSByDefault},
	{"FailedHandshake", "postgres mysql", testFailedHandshake},
	{"TLSBehindAConnector", "postgres mysql", testTLSBehindAConnector},
	{"AddedUpstreamTLS", "postgres mysql", testAddedUpstreamTLS},
	{"KillWithoutCancelAs", "mysql", testKillWithoutCancelAs},
	{"KillBehindABalancer", "mysql", testKillBehindABalancer},
	{"KillBehindAPooler", "mysql", testKillBehindAPooler},
	{"CancelAs", "postgres", testCancelAsAtPostgres},
	{"CancelAsWithPgMonitor", "postgres", testCancelAsWithPgMonitor},
	{"CaughtCancel", "postgres", testCaughtCancel},
	{"KillUnderLoad", "postgres", testKillUnderLoad},
	{"KillInUserSpace", "", testKillInUserSpace},
	{"KillFromAnotherNode", "mysql", testKillFromAnotherNode},
	{"KillAfterAnUpgrade", "mysql", testKillAfterAnUpgrade},
	{"KillAfterACrash", "postgres mysql", testKillAfterACrash},
	{"UpgradeDuringASlowCancel", "postgres", testUpgradeDuringASlowCancel},
	{"KillOfAStubbornStatement", "postgres", testKillOfAStubbornStatement},
	{"KillInPipeline", "postgres", testKillInPipeline},
	{"KillOnTheSameServer", "mysql", testKillOnTheSameServer},
	{"KillOnAFullServer", "mysql", testKillOnAFullServer},
	{"KillManyFarAway", "mysql", testKillManyFarAway},
	{"KillLosesItsLogin", "mysql", testKillLosesItsLogin},
	{"KillIsConfirmedLate", "postgres", testKillIsConfirmedLate},
	{"ThroughAConnector", "", testThroughAConnector},
	{"LostConnectorWithoutCancelAs", "mysql", testLostConnectorWithoutCancelAs},
	{"PassthroughAtAConnector", "postgres", testPassthroughAtAConnector},
	{"Tracker", "", testTracker},
	{"ChangeUser", "mysql", inEachCell(testChangeUser)},
	{"OwnTLS", "postgres mysql", testOwnTLS},
	{"PrintedCommands", "", testPrintedCommands},
	{"DownOrFull", "", testDownOrFull},
	{"Idle", "", testIdle},
}

// basicChecks are the ones that are not long.
var basicChecks = []string{"SameAnswers", "Kill", "TLSByDefault"}

// TestPostgreSQL is the share of make test in TestDatabases.
func TestPostgreSQL(t *testing.T) {
	kit.Core(t)
	t.Parallel()

	f := newFixture(t, postgresServer)
	for _, c := range checks {
		if slices.Contains(basicChecks, c.name) {
			t.Run(c.name, func(t *testing.T) { c.run(t, f) })
		}
	}
}

func TestDatabases(t *testing.T) {
	t.Parallel()
	java := &javaClasses{source: "programs/QueryTimeout.java", dir: t.TempDir()}
	for _, s := range servers {
		var selected []check
		for _, c := range checks {
			applies := c.protocols == "" || strings.Contains(c.protocols, s.protocol)
			isBasic := slices.Contains(basicChecks, c.name)
			isCore := isBasic && s.name == postgresServer.name
			if applies && !isCore && kit.Selects(!isBasic) {
				selected = append(selected, c)
			}
		}
		if len(selected) == 0 {
			continue
		}

		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, s)
			f.java = java
			for _, c := range selected {
				t.Run(c.name, func(t *testing.T) { c.run(t, f) })
			}
		})
	}
}

// inEachCell returns a check that runs in each cell, with a new session.
func inEachCell(check func(*testing.T, *client)) func(*testing.T, *fixture) {
	return func(t *testing.T, f *fixture) {
		for _, c := range f.cells() {
			t.Run(c.String(), func(t *testing.T) { check(t, f.newClient(t, c)) })
		}
	}
}
