// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// MySQLPrograms has the programs of MySQL's makers, if test/kit/scripts/setup.sh could install them. Debian has only MariaDB.
const MySQLPrograms = "/opt/curfew-test-mysql/bin"

// NeedMySQL ends the test with Unavailable if MySQL is not installed.
func NeedMySQL(t testing.TB) {
	t.Helper()
	if !hasMySQL() {
		kit.Unavailable(t, "MySQL is missing: install micromamba, and run make setup")
	}
}

func hasMySQL() bool {
	_, err := os.Stat(filepath.Join(MySQLPrograms, "mysqld"))
	return err == nil
}

// MySQL starts an empty MySQL server with the same user as MariaDB. It returns the server's address, or "" if MySQL is not installed.
// Tests that use the server call NeedMySQL.
func MySQL(t testing.TB) string {
	t.Helper()
	if !hasMySQL() {
		return ""
	}
	return startMySQL(t, newServerDir(t, "mysql"), usersSQL)
}

// SecureMySQL starts MySQL as a Database. If MySQL is not installed, it skips the test, or fails it in CI.
func SecureMySQL(t testing.TB) Database {
	t.Helper()
	NeedMySQL(t)
	dir := newServerDir(t, "mysql")
	cert, key, ca := dir.certificate(t)
	addr := startMySQL(t, dir, accountsSQL("CONNECTION_ADMIN"), "--ssl-cert="+cert, "--ssl-key="+key, "--sync-binlog=0")
	return Database{addr, addr, ca}
}

func startMySQL(t testing.TB, dir serverDir, initSQL string, args ...string) string {
	t.Helper()
	return startMysqld(t, dir, initializeMySQL(t, dir), initSQL, append(args, "--mysqlx=OFF"))
}

// initializeMySQL creates the server's data, and returns its program.
func initializeMySQL(t testing.TB, dir serverDir) string {
	t.Helper()
	mysqld := filepath.Join(MySQLPrograms, "mysqld")
	dir.initialize(t, mysqld, "--no-defaults", "--datadir="+dir.file("data"), "--tmpdir="+dir.path,
		"--innodb-buffer-pool-size=8M", "--initialize-insecure")
	return mysqld
}
