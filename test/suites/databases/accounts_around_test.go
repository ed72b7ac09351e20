// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// refusedAtServer matches what clients print when the server itself turns them away, by protocol.
var refusedAtServer = map[string]*regexp.Regexp{
	"postgres": regexp.MustCompile(`pg_hba.conf rejects|valid client certificate|SSL required|` +
		`login rejected|certificate authentication failed|alert`),
	"mysql": regexp.MustCompile(`ERROR (1045|1698|2013|2026)`),
	"redis": regexp.MustCompile(`NOAUTH|alert|Connection refused|reset by peer|Broken pipe|closed the connection`),
}

// wantNoWayAround tries an account at the server's own ports: with the client's defaults, without TLS, and with the
// keys of a session. The client has those in a directory.
func (f *accountFixture) wantNoWayAround(t *testing.T, account peers.Account, keys string) {
	t.Helper()
	plain, withKeys := f.directClient().as(account), f.directClient().as(account)
	withKeys.setAddr(f.db.TLSAddr)
	withKeys.keys = t.TempDir()
	for name, from := range map[string]string{
		"cert.pem": filepath.Join(keys, "cert.pem"), "key.pem": filepath.Join(keys, "key.pem"), "ca.pem": f.db.CA,
	} {
		writeFile(t, withKeys.keyFile(name), kit.ReadFile(t, from))
	}
	statement := whoAmI[f.protocol]
	noTLS := f.command(t, plain, statement)
	noTLS.Env = append(noTLS.Env, "PGSSLMODE=disable")
	noTLS.Args = append(noTLS.Args, map[string][]string{
		"mysql": {"--ssl-mode=DISABLED", "--get-server-public-key"}, "mariadb": {"--skip-ssl"},
	}[f.name]...)
	for how, got := range map[string]string{
		"with defaults": plain.whoAmI(t), "with keys": withKeys.whoAmI(t), "without TLS": start(t, noTLS).finish(t),
	} {
		if hasAccount(got) || !refusedAtServer[f.protocol].MatchString(got) {
			t.Errorf("%+v at the server's port, %s: %q", account, how, got)
		}
	}
}

func testOwnPasswordFailsAtTheServer(t *testing.T, f *accountFixture) {
	c, own := f.dbas[0].asking(owner), peers.Account{User: owner, Password: "mine"}
	switch f.protocol {
	case "postgres":
		c.mustRun(t, "ALTER ROLE owner PASSWORD 'mine'")
	case "mysql":
		c.mustRun(t, map[string]string{"mysql": "SET PASSWORD = 'mine'", "mariadb": "SET PASSWORD = PASSWORD('mine')"}[f.name])
		defer f.applySQL(t)
		c.wantRefusal(t, "the server refused Curfew's login as owner")
	case "redis":
		if got, _ := c.run(t, "ACL SETUSER owner >mine"); !strings.Contains(got, "NOPERM") {
			t.Errorf("the account may set a password: %q", got)
		}
	}
	f.wantNoWayAround(t, own, c.keys)
	f.wantNoBackDoor(t, own)
}

// testStolenLaptopOpensNothing has a thief with a copy of the user's home directory.
func testStolenLaptopOpensNothing(t *testing.T, f *accountFixture) {
	victim := f.agent.newStaff(t, cell{localPort, f.trusted}, dba).asking(owner)
	victim.wantAccount(t, owner) // so that the copy has all that a connection leaves behind
	loot := f.agent.newLaptop(t)
	loot.Home = copyOfHome(t, victim.laptop.Home)
	wantNoCertificateFor(t, loot.Home, owner)
	clients := []*client{victim}
	for _, at := range f.cells() {
		if at.way == ownPort || at.way == gatewayPort {
			clients = append(clients, f.agent.clientOf(t, at, loot, victim.session).asking(owner))
		}
	}
	for _, c := range clients[1:] {
		c.wantAccount(t, owner)
	}

	f.agent.MustCurfew(t, "kill", victim.session, "--reason", killReason)
	for _, c := range clients {
		if got := c.whoAmI(t); hasAccount(got) {
			t.Errorf("%s is open after the kill: %q", c.cell, got)
		}
	}
	f.wantNoWayAround(t, peers.Account{User: owner}, clients[1].keys)
	connect := start(t, loot.Command(t, "connect", "--stdio", f.trusted.name))
	if got := connect.finish(t); connect.ProcessState.Success() || !strings.Contains(got, killReason) {
		t.Errorf("curfew connect after the kill: %q", got)
	}
}

// copyOfHome leaves out the temporary files of "curfew up", which it renames at any time.
func copyOfHome(t *testing.T, home string) string {
	t.Helper()
	dir := t.TempDir()
	err := fs.WalkDir(os.DirFS(home), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir():
			err = os.MkdirAll(filepath.Join(dir, path), 0o700)
		case entry.Type().IsRegular() && !strings.HasPrefix(entry.Name(), ".new-"):
			writeFile(t, filepath.Join(dir, path), kit.ReadFile(t, filepath.Join(home, path)))
		}
		return err
	})
	kit.Check(t, err)
	return dir
}

// testOlderClientIsRefused has the tunnel of a release that would open the port to all users of a computer.
func testOlderClientIsRefused(t *testing.T, f *accountFixture) {
	c := f.interns[0]
	pair := kit.Must(tls.LoadX509KeyPair(c.keyFile("cert.pem"), c.keyFile("key.pem")))(t)
	tunnel, err := tls.Dial("tcp", f.agent.Gateway, &tls.Config{Certificates: []tls.Certificate{pair},
		ServerName: f.trusted.name, NextProtos: []string{"curfew"}, InsecureSkipVerify: true})
	kit.Check(t, err)
	defer tunnel.Close()
	_, _ = io.WriteString(tunnel, redisCommand("ACL WHOAMI")+redisCommand("QUIT")) // the read fails, too
	if got, _ := probe.ReadToEnd(t, tunnel); !strings.Contains(string(got), "other users may be able to reach this local port") {
		t.Errorf("%q", got)
	}
}

// wantNoCertificateFor checks that no file in a directory has a certificate with an account as its common name.
func wantNoCertificateFor(t *testing.T, dir, account string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		for block, rest := pem.Decode([]byte(kit.ReadFile(t, path))); block != nil; block, rest = pem.Decode(rest) {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil && cert.Subject.CommonName == account {
				t.Errorf("%s has a certificate for %s", path, account)
			}
		}
		return nil
	})
	kit.Check(t, err)
}

// wantFindings checks what "curfew doctor" says about accounts. The keys are SERVICE/NAME. An empty value stands for a
// check that passes, and another one is a pattern for the detail and hint of a check that fails.
func (a *agent) wantFindings(t *testing.T, want map[string]string) {
	t.Helper()
	var checks []api.Check
	res := a.Curfew(t, "doctor", "-o", "json")
	if err := json.Unmarshal([]byte(res.Stdout), &checks); err != nil {
		t.Fatalf("doctor: %v: %+v", err, res)
	}
	for account, pattern := range want {
		i := slices.IndexFunc(checks, func(c api.Check) bool { return c.Name == "account "+account })
		if i < 0 {
			t.Fatalf("doctor does not check %s: %s", account, res.Stdout)
		}
		if c := checks[i]; c.OK != (pattern == "") || !regexp.MustCompile(pattern).MatchString(c.Detail+c.Hint) {
			t.Errorf("doctor says %+v, want the finding %q", c, pattern)
		}
	}
}

// testDoctorSeesARepairAtOnce has a server that has just refused the authority. Logins to MySQL pause after that.
func testDoctorSeesARepairAtOnce(t *testing.T, f *accountFixture) {
	stranger := f.show(t, f.untrusted.authority, "/"+peers.AuthorityFile)["authority"]
	own := f.show(t, f.trusted.authority, "/"+peers.AuthorityFile)["authority"]
	repair := f.trusting.Edit(t, peers.AuthorityFile, func(text string) string {
		return strings.Replace(text, own, stranger, 1)
	})
	f.interns[0].wantRefusal(t, "doesn't trust")
	repair()
	f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": ""})
	f.interns[0].wantAccount(t, reader)
}

func testDoctorWaitsForAFarServer(t *testing.T, f *accountFixture) {
	s := f.trusted
	s.upstream = peers.SlowLine(t, f.db.TLSAddr, 300*time.Millisecond)
	f.startAgent(t, harness.Config{}, s).wantFindings(t, map[string]string{"db/reader": "", "db/owner": ""})
}

func testDoctorFindsAWayAround(t *testing.T, f *accountFixture) {
	f.agent.wantFindings(t, map[string]string{
		"db/reader": "", "db/owner": "", "untrusted/reader": "doesn't accept certificates",
	})
	switch {
	case f.name == "postgres":
		defer f.trusting.Edit(t, peers.HBAFile, func(rules string) string {
			return regexp.MustCompile(`(?m)^.*\sreject\b.*\n`).ReplaceAllString(rules, "")
		})()
		f.agent.wantFindings(t, map[string]string{"db/reader": "reject", "db/owner": "reject"})
	case f.protocol == "mysql":
		required := regexp.MustCompile(`REQUIRE( (SUBJECT|ISSUER|AND)( '[^']*')?)+`).
			FindString(f.admin().mustRun(t, "SHOW CREATE USER owner"))
		f.admin().mustRun(t, "ALTER USER owner REQUIRE NONE")
		defer f.admin().mustRun(t, "ALTER USER owner "+required)
		f.agent.wantFindings(t, map[string]string{"db/reader": "", "db/owner": "REQUIRE"})
	case f.protocol == "redis":
		f.admin().mustRun(t, "ACL SETUSER default nopass")
		defer f.admin().mustRun(t, "ACL SETUSER default >"+peers.Alice.Password)
		f.agent.wantFindings(t, map[string]string{"db/reader": "default", "db/owner": "default"})
	}
}
