// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"cmp"
	"fmt"
	"os/exec"
	"testing"
)

var postgresDialect = &dialect{
	protocol: "postgres", gateway: true, command: psql, jdbcURL: postgresURL,
	schema: sqlSchema, denied: `FATAL: .*authentication failed.*`,
	queries: []query{
		{"account", []string{"SELECT current_user, current_database()"}, `^alice\|shop$`},
		{"version", []string{`\echo :SERVER_VERSION_NAME :ENCODING`, "SELECT version()"}, `PostgreSQL \d+`},
		{"error", []string{"SELECT * FROM missing", `\errverbose`}, `42P01`},
		{"notice", []string{"DO $$ BEGIN RAISE NOTICE 'hello'; END $$"}, `NOTICE: +hello`},
		otherSchema,
		{"many rows", []string{"SELECT n, md5(n::text) FROM generate_series(1, 50000) n"}, `^1\|c4ca`},
		{"large value", []string{"SELECT repeat('0123456789', 500000)"}, `^0123456789`},
		{"copy", []string{"COPY (SELECT generate_series(1, 10000)) TO STDOUT"}, `^1\n2\n`},
	},
	reset: sqlReset, lock: sqlLock, unlock: sqlUnlock, written: sqlWritten,
	write:  "DO $$ BEGIN RAISE NOTICE 'writing'; " + sqlWrite + "; END $$",
	notice: "NOTICE: +writing", interrupted: "canceling statement due to user request",
	writers: "SELECT 'blocked_clients:' || count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'DO %'",
}

// postgresDSN returns a connection string without the password. No DNS server knows its host.
func postgresDSN(c *client) string {
	dsn := fmt.Sprintf("host=%s port=%s user=%s dbname=shop", cmp.Or(c.serverName, c.host), c.port, c.account.User)
	if c.keys != "" {
		dsn += fmt.Sprintf(" sslcert=%s sslkey=%s sslrootcert=%s", c.keyFile("cert.pem"), c.keyFile("key.pem"), c.keyFile("ca.pem"))
	}
	return dsn
}

func psql(t *testing.T, c *client, statements ...string) *exec.Cmd {
	args := []string{"-XAtqw", postgresDSN(c) + " hostaddr=" + c.host}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	return command(t, "psql", args, "PGPASSWORD="+c.account.Password)
}

func postgresURL(c *client) string {
	host := c.host
	if c.serverName != "" {
		host = c.serverName
	}
	url := fmt.Sprintf("jdbc:postgresql://%s:%s/shop?user=%s&password=%s", host, c.port, c.account.User, c.account.Password)
	if c.keys != "" {
		url += fmt.Sprintf("&sslcert=%s&sslkey=%s&sslrootcert=%s", c.keyFile("cert.pem"), c.keyFile("key.pk8"), c.keyFile("ca.pem"))
	}
	return url
}
