// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// MariaDBPassword is the password of the user "alice" of MariaDB.
const MariaDBPassword = "wonderland"

const usersSQL = "CREATE USER alice@'%' IDENTIFIED BY '" + MariaDBPassword + "';\nGRANT ALL ON *.* TO alice@'%';\nCREATE DATABASE shop;\n"

// MariaDB starts an empty MariaDB server with the user "alice", who may do everything. It returns the server's address.
func MariaDB(t testing.TB) string {
	t.Helper()
	return startMariaDB(t, newServerDir(t, "mysql"), usersSQL)
}

// SecureMariaDB starts MariaDB as a Database. Connections may begin with a PROXY protocol header.
func SecureMariaDB(t testing.TB) Database {
	t.Helper()
	dir := newServerDir(t, "mysql")
	cert, key, ca := dir.certificate(t)
	addr := startMariaDB(t, dir, accountsSQL("CONNECTION ADMIN"), "--ssl-cert="+cert, "--ssl-key="+key,
		"--proxy-protocol-networks=127.0.0.1/32")
	return Database{addr, addr, ca}
}

// accountsSQL creates the schemas and accounts of a Database. MariaDB and MySQL spell the privilege for KILL differently.
func accountsSQL(killPrivilege string) string {
	var sql strings.Builder
	sql.WriteString("CREATE DATABASE shop;\nCREATE DATABASE scratch;\n")
	for _, a := range []Account{Alice, Bob, Admin, Canceller} {
		sql.WriteString(fmt.Sprintf("CREATE USER %s IDENTIFIED BY '%s';\n", a.User, a.Password))
	}
	for _, schema := range []string{"shop", "scratch"} {
		sql.WriteString(fmt.Sprintf("GRANT ALL ON %s.* TO %s, %s;\n", schema, Alice.User, Bob.User))
	}
	return sql.String() + fmt.Sprintf("GRANT ALL ON *.* TO %s WITH GRANT OPTION;\nGRANT %s ON *.* TO %s;\n",
		Admin.User, killPrivilege, Canceller.User)
}

func startMariaDB(t testing.TB, dir serverDir, initSQL string, args ...string) string {
	t.Helper()
	return startMysqld(t, dir, initializeMariaDB(t, dir), initSQL, args)
}

// initializeMariaDB creates the server's data, and returns its program.
func initializeMariaDB(t testing.TB, dir serverDir) string {
	t.Helper()
	dir.initialize(t, Find(t, "mariadb-install-db"), "--no-defaults", "--skip-test-db",
		"--auth-root-authentication-method=normal", "--datadir="+dir.file("data"), "--tmpdir="+dir.path)
	return Find(t, "mariadbd", "/usr/sbin/mariadbd")
}

// startMysqld starts MariaDB or MySQL on an initialized directory.
func startMysqld(t testing.TB, dir serverDir, program, initSQL string, args []string) string {
	t.Helper()
	port := FreePort(t)
	p := Start(t, dir.command(program, slices.Concat([]string{"--no-defaults", "--bind-address=127.0.0.1",
		"--skip-name-resolve"}, mysqldArgs(t, dir, port, initSQL), args)...))
	p.WaitDial(t, loopback(port)) // it listens when it is ready
	return loopback(port)
}

// mysqldArgs returns the arguments that all servers have. Each has its own directory for temporary tables, because it
// empties that when it starts.
func mysqldArgs(t testing.TB, dir serverDir, port int, initSQL string) []string {
	t.Helper()
	return []string{"--datadir=" + dir.file("data"), "--tmpdir=" + dir.path, "--socket=" + dir.file("s"),
		"--port=" + strconv.Itoa(port), "--innodb-flush-log-at-trx-commit=0", "--innodb-buffer-pool-size=8M",
		"--init-file=" + dir.write(t, "users.sql", initSQL)}
}
