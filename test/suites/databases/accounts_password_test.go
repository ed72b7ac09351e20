// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// stored is the password of all accounts with password_file, until a test changes it.
const stored = "stored-secret"

// passwordUser is a user whose login has one method of the server.
type passwordUser struct {
	name   string
	create string // its %s are the name and the password
	plain  bool   // the method is also safe without TLS
}

// passwordUsers has the users of each server. The first has the server's default method.
var passwordUsers = map[string][]passwordUser{
	"postgres": {
		{"scram", "CREATE USER %s PASSWORD '%s' IN ROLE pg_read_all_data, pg_write_all_data", true},
		{"cleartext", "CREATE USER %s PASSWORD '%s'", false},
	},
	"mysql": {
		{"sha2", "CREATE USER %s IDENTIFIED BY '%s'; GRANT ALL ON shop.* TO %[1]s", true},
		{"native", "CREATE USER %s IDENTIFIED WITH mysql_native_password BY '%s'; GRANT ALL ON shop.* TO %[1]s", true},
	},
	"mariadb": {{"native", "CREATE USER %s IDENTIFIED BY '%s'; GRANT ALL ON shop.* TO %[1]s", true}},
	"redis": {
		{"acl", "ACL SETUSER %s on ~* +@all -@admin >%s", true},
		{"default", "ACL SETUSER %s >%s", true},
	},
}

// changePassword has the statement for a user and a password, by protocol.
var changePassword = map[string]string{
	"postgres": "ALTER USER %s PASSWORD '%s'",
	"mysql":    "ALTER USER %s IDENTIFIED BY '%s'",
	"redis":    "ACL SETUSER %s resetpass >%s",
}

func passwordAccount(name, file string) string {
	return fmt.Sprintf("{name: %s, allow: true, password_file: %q}, ", name, file)
}

func testStoredPasswords(t *testing.T, f *accountFixture) {
	if f.protocol == "postgres" {
		defer f.trusting.Edit(t, peers.HBAFile, func(rules string) string {
			return "host all cleartext all password\nhost all md5 all md5\n" + rules
		})()
		t.Run("MD5IsRefused", func(t *testing.T) { testMD5IsRefused(t, f.fixture) })
	}
	checkStoredPasswords(t, f.fixture)
}

// testOlderRedis has Debian's Redis, which takes no user from a certificate.
func testOlderRedis(t *testing.T) {
	t.Parallel()
	checkStoredPasswords(t, &fixture{name: "redis", dialect: redisDialect, db: peers.SecureRedis(t)})
}

func checkStoredPasswords(t *testing.T, f *fixture) {
	users, file := passwordUsers[f.name], peers.Account{Password: stored}.PasswordFile(t)
	withTLS, plain := service{name: "tls", tls: true}, plainService
	wrong := service{name: "wrong", tls: true,
		accounts: passwordAccount(users[0].name, peers.Account{Password: leftover}.PasswordFile(t))}
	for _, u := range users {
		f.admin().mustRun(t, fmt.Sprintf(u.create, u.name, stored))
		withTLS.accounts += passwordAccount(u.name, file)
		if u.plain {
			plain.accounts += passwordAccount(u.name, file)
		}
	}
	lateFile := filepath.Join(t.TempDir(), "token")
	writeFile(t, lateFile, "")
	late := service{name: "late", tls: true, accounts: passwordAccount(users[0].name, lateFile)}
	a := f.startAgent(t, harness.Config{}, withTLS, plain, wrong, late)

	t.Run("BadFileDisablesOnlyItsAccount", func(t *testing.T) {
		c := a.newClient(t, cell{ownPort, late}).asking(users[0].name)
		wantDisabled := func() {
			t.Helper()
			c.wantRefusal(t, "is disabled because its password_file can't be used")
			if status := a.Curfew(t, "status"); !strings.Contains(status.Stdout, "this disables the "+users[0].name+" account") {
				t.Errorf("status: %+v", status)
			}
		}
		wantDisabled()
		a.wantFindings(t, map[string]string{"late/" + users[0].name: "^the .* account on .* is disabled.*fix " + lateFile})
		if res := a.Curfew(t, "config", "check", a.ConfigPath()); res.Code != 0 || !strings.Contains(res.Stderr, "is empty") {
			t.Errorf("config check: %+v", res)
		}

		writeFile(t, lateFile, stored)
		c.waitAccount(t, users[0].name)
		if status := a.Curfew(t, "status"); strings.Contains(status.Stdout, "this disables") {
			t.Errorf("status after the repair: %+v", status)
		}

		kit.Check(t, os.Remove(lateFile))
		a.Reload(t)
		wantDisabled()
	})

	t.Run("EachMethodWorks", func(t *testing.T) {
		for _, at := range []cell{{ownPort, withTLS}, {localPort, plain}} {
			c := a.newClient(t, at)
			for _, u := range users {
				if u.plain || at.service.tls {
					f.coolCache(t)
					c.asking(u.name).wantAccount(t, u.name)
					c.as(peers.Account{User: u.name, Password: leftover}).wantAccount(t, u.name)
					if f.protocol == "mysql" {
						f.coolCache(t)
						c.asking(u.name).wantSameUserAgain(t, u.name)
					}
				}
			}
		}
	})
	if f.protocol == "postgres" {
		t.Run("NameBeginsWithThePerson", func(t *testing.T) {
			a.newStaff(t, cell{ownPort, withTLS}, intern).asking(users[0].name).wantPersonInName(t)
		})
	}
	name := users[0].name
	t.Run("WrongPasswordIsExplained", func(t *testing.T) {
		// The client's own password is right, and must not reach the server.
		c := a.newClient(t, cell{ownPort, wrong}).as(peers.Account{User: name, Password: stored})
		c.wantRefusal(t, "the server refused Curfew's login as "+name)
		if status := a.Curfew(t, "status"); !strings.Contains(status.Stdout, "the last login failed for "+name) {
			t.Errorf("status: %+v", status)
		}
		findings := map[string]string{"tls/" + name: "", "wrong/" + name: "refused"}
		if f.protocol == "redis" {
			findings["tls/default"] = "CONFIG"
		}
		a.wantFindings(t, findings)
	})
	t.Run("ChangedFileCutsNothing", func(t *testing.T) {
		c := a.newClient(t, cell{ownPort, withTLS}).asking(name)
		idle := c.stay(t)
		var pooled *mysqlConn
		if f.protocol == "mysql" {
			pooled = logInToMySQL(t, c, 0)
		}
		wantKillCancels(t, c, func() {
			f.admin().mustRun(t, fmt.Sprintf(changePassword[f.protocol], name, "changed"))
			writeFile(t, file, "changed\n")
			c.waitAccount(t, name)
			idle.wantOpen(t)
			if pooled != nil {
				pooled.write(0, "\x11"+name+"\x00\x00shop\x00\x2d\x00mysql_native_password\x00")
				if result := pooled.read(); result[0] != 0 {
					t.Errorf("a change to the same user has not got the new password: %q", result)
				}
			}
		})
	})
	if strings.Contains(a.Log(), stored) {
		t.Error("the agent has logged the password")
	}
}

// waitAccount waits until a new connection gets an account.
func (c *client) waitAccount(t *testing.T, account string) {
	t.Helper()
	harness.Eventually(t, "a login as "+account, func() error {
		if got := c.whoAmI(t); got != account {
			return errors.New(got)
		}
		return nil
	})
}

// testCancelAsFollowsItsFile has an agent that starts before the file of cancel_as exists.
func testCancelAsFollowsItsFile(t *testing.T, f *accountFixture) {
	file := filepath.Join(t.TempDir(), "token")
	s := service{name: "db", tls: true, noCancelAs: true,
		extra: fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Canceller.User, file)}
	a := f.startAgent(t, harness.Config{}, s)
	if status := a.Curfew(t, "status"); !strings.Contains(status.Stdout, "this disables cancel_as for db") {
		t.Errorf("status: %+v", status)
	}

	s.noCancelAs = false // the kill must now cancel
	wantKillCancels(t, a.newClient(t, cell{ownPort, s}), func() {
		writeFile(t, file, peers.Canceller.Password)
		harness.WaitText(t, "passwords renewed", a.Log)
	})
}

func testMD5IsRefused(t *testing.T, f *fixture) {
	user := peers.Account{User: "md5", Password: stored}
	f.admin().mustRun(t, "SET password_encryption = md5", fmt.Sprintf("CREATE USER md5 PASSWORD '%s'", stored))
	f.directClient().as(user).wantAccount(t, user.User)
	s := service{name: "db", tls: true, accounts: passwordAccount(user.User, user.PasswordFile(t))}
	f.startAgent(t, harness.Config{}, s).newClient(t, cell{ownPort, s}).asking(user.User).wantRefusal(t, "MD5")
}
