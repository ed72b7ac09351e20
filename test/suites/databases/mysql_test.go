// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// mysqlDialect returns the dialect for the client program of MariaDB or MySQL.
func mysqlDialect(program string) *dialect {
	const numbers = "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 200) "
	return &dialect{
		protocol: "mysql", jdbcURL: mariadbURL,
		command: func(t *testing.T, c *client, statements ...string) *exec.Cmd {
			// From 11.4 on, MariaDB's client verifies the server by default. With MYSQL_PWD, it only prints a warning.
			// MySQL's client warns of a password among its arguments instead.
			if strings.HasSuffix(program, "mariadb") {
				return command(t, program, append(mysqlArgs(c, statements), "--password="+c.account.Password))
			}
			return command(t, program, mysqlArgs(c, statements), "MYSQL_PWD="+c.account.Password)
		},
		schema: sqlSchema, forgetLogin: "FLUSH PRIVILEGES", denied: `ERROR 1045 .*`,
		queries: []query{
			{"account", []string{"SELECT current_user(), database()"}, `^alice@%\tshop$`},
			{"version", []string{"SELECT version(), @@character_set_client, @@collation_connection, @@sql_mode"}, `^\d+\.\d+`},
			{"error", []string{"SELECT * FROM missing"}, `ERROR 1146 \(42S02\)`},
			{"forbidden", []string{"USE mysql"}, `ERROR 1044`},
			{"affected rows", []string{"UPDATE counter SET n = n", "SELECT row_count()"}, `^0$`},
			otherSchema,
			{"many rows", []string{numbers + "SELECT a.n, md5(b.n) FROM s a, s b ORDER BY a.n, b.n"}, `^1\tc4ca`},
			{"large value", []string{"SELECT repeat('0123456789', 500000)"}, `^0123456789`},
		},
		reset: sqlReset, lock: sqlLock, unlock: sqlUnlock, write: sqlWrite, written: sqlWritten,
		interrupted: "Query execution was interrupted",
		writers: "SELECT concat('blocked_clients:', count(*)) FROM information_schema.processlist " +
			"WHERE info LIKE '%n + 1' AND state = 'updating'",
	}
}

func mysqlArgs(c *client, statements []string) []string {
	args := []string{"--no-defaults", "--unbuffered", "-N", "-h", c.host, "-P", c.port, "-u", c.account.User, "shop"}
	if c.keys != "" {
		args = append(args, "--ssl-cert="+c.keyFile("cert.pem"), "--ssl-key="+c.keyFile("key.pem"), "--ssl-ca="+c.keyFile("ca.pem"))
	}
	if len(statements) > 0 {
		args = append(args, "-e", strings.Join(statements, "; "))
	}
	return args
}

func mariadbURL(c *client) string {
	url := fmt.Sprintf("jdbc:mariadb://%s:%s/shop?user=%s&password=%s", c.host, c.port, c.account.User, c.account.Password)
	if c.keys != "" {
		url += fmt.Sprintf("&useSsl=true&serverSslCert=%s&keyStore=%s&keyStorePassword=changeit&keyStoreType=pkcs12",
			c.keyFile("ca.pem"), c.keyFile("client.p12"))
	}
	return url
}

// testGreeting checks the version and the connection ID in the greeting, which the command "status" prints.
func testGreeting(t *testing.T, c *client) {
	p := c.open(t)
	p.send(t, "status\nSELECT concat('id=', connection_id(), '.');")
	actual := p.waitFor(t, `id=(\d+)\.`)[1]
	const version = `Server version:.*\n`
	if got, want := p.waitFor(t, version)[0], c.directClient().open(t, "status").waitFor(t, version)[0]; got != want {
		t.Errorf("%q, without Curfew %q", got, want)
	}
	greeted := p.waitFor(t, `Connection id:\s+(\d+)`)[1]
	// The PROXY header names the session, which the own port learns only after its greeting.
	if alias := c.way == ownPort && c.service.proxyProtocol; !alias && greeted != actual {
		t.Fatalf("the greeting has connection ID %s, the server %s", greeted, actual)
	}
	c.mustRun(t, "KILL "+greeted)
	c.waitAnswer(t, "SELECT count(*) FROM information_schema.processlist WHERE id = "+actual, "0")
}
