// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"os"
	"path/filepath"
	"testing"
)

// MySQLPrograms has the programs of MySQL's makers, if test/scripts/setup.sh could install them. Debian has only MariaDB.
const MySQLPrograms = "/opt/curfew-test-mysql/bin"

// MySQL starts an empty MySQL server with the same user as MariaDB. It returns the server's address, or "" if MySQL is not installed.
// In CI, that fails the test.
func MySQL(t testing.TB) string {
	t.Helper()
	return startMySQL(t, newServerDir(t, "mysql"), usersSQL)
}

// SecureMySQL starts MySQL as a Database. If MySQL is not installed, it skips the test, or fails it in CI.
func SecureMySQL(t testing.TB) Database {
	t.Helper()
	dir := newServerDir(t, "mysql")
	cert, key, ca := dir.certificate(t)
	addr := startMySQL(t, dir, accountsSQL("CONNECTION_ADMIN"), "--ssl-cert="+cert, "--ssl-key="+key, "--sync-binlog=0")
	if addr == "" {
		t.Skip("MySQL is not installed: see test/scripts/setup.sh")
	}
	return Database{addr, addr, ca}
}

func startMySQL(t testing.TB, dir serverDir, initSQL string, args ...string) string {
	t.Helper()
	mysqld := filepath.Join(MySQLPrograms, "mysqld")
	if _, err := os.Stat(mysqld); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("MySQL is not installed: install micromamba, and run test/scripts/setup.sh")
		}
		return ""
	}
	dir.run(t, mysqld, "--no-defaults", "--datadir="+dir.file("data"), "--tmpdir="+dir.path, "--innodb-buffer-pool-size=8M",
		"--initialize-insecure")
	return startMysqld(t, dir, mysqld, initSQL, append(args, "--mysqlx=OFF"))
}
