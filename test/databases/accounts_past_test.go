// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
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
				got := start(t, command("psql", []string{"-XAtw", dsn}, "PGPASSWORD="+account.Password)).finish(t)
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
	f.agent.wantAdvice(t, "other logins db true not checked", true)
	f.agent.wantAdvice(t, "not checked whether", false)
}

func testDoctorFindsANamesake(t *testing.T, f *accountFixture) {
	f.change(t, "CREATE USER owner@'10.9.%' IDENTIFIED BY 'newer'", "DROP USER owner@'10.9.%'")
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": `needs no certificate, at the host '10.9.%'`})

	f.ask(t, "DROP VIEW curfew_cancel.open_hosts")
	f.agent.wantAdvice(t, "not checked whether owner has a password", true)

	f.applySQL(t)
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": ""})
}

func testDoctorLooksBehindAPooler(t *testing.T, f *accountFixture) {
	host, port, _ := net.SplitHostPort(f.adminAddr)
	overTCP := fmt.Sprintf("postgres = host=%s port=%s user=%s password=%s", host, port, peers.Bob.User, peers.Bob.Password)
	line := regexp.MustCompile(`(?m)^postgres = .*`)

	defer f.trusting.Edit(t, peers.PoolerFile, func(old string) string { return line.ReplaceAllString(old, overTCP) })()
	f.agent.wantFindings(t, map[string]string{"db/reader": "lets the pooler in as reader by a password"})

	f.trusting.Edit(t, peers.PoolerFile, func(old string) string { return line.ReplaceAllString(old, "") })
	f.agent.wantAdvice(t, "not checked whether a pooler logs in with a password", true)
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
	start(t, command(peers.Find(t, peers.NewRedisServer), []string{dir + "/redis.conf"})).waitFor(t, "(?i)ready to accept")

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
		wrongName = `names no host; set upstream_tls.ca_only: true`
	}
	a.wantFindings(t, map[string]string{
		"ca-only/reader": "", "by-name/reader": wrongName, "stranger/reader": `unknown authority.*set upstream_tls.ca to`,
	})
}
