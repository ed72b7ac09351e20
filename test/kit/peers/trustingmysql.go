// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/pem"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
)

// TrustingMariaDB is SecureMariaDB with the settings for an authority. The test needs a network namespace of its own.
func TrustingMariaDB(t testing.TB, show Show) *Trusting {
	t.Helper()
	return mysqlFlavor{initialize: initializeMariaDB, client: "mariadb", killPrivilege: "CONNECTION ADMIN",
		reloadTLS: "FLUSH SSL"}.startTrusting(t, show)
}

// TrustingMySQL is TrustingMariaDB with MySQL. Accounts may also use mysql_native_password.
func TrustingMySQL(t testing.TB, show Show) *Trusting {
	t.Helper()
	NeedMySQL(t)
	return mysqlFlavor{initialize: initializeMySQL, client: filepath.Join(MySQLPrograms, "mysql"),
		killPrivilege: "CONNECTION_ADMIN", reloadTLS: "ALTER INSTANCE RELOAD TLS",
		args: []string{"--mysqlx=OFF", "--sync-binlog=0", "--mysql-native-password=ON"}}.startTrusting(t, show)
}

// mysqlFlavor has what differs between MySQL and MariaDB.
type mysqlFlavor struct {
	initialize                       func(testing.TB, serverDir) (program string)
	client, killPrivilege, reloadTLS string
	args                             []string
}

func (f mysqlFlavor) startTrusting(t testing.TB, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "mysql", show)
	cert, key, ca := s.dir.certificate(t)
	// MySQL reloads its TLS settings only if ssl_ca also has the authorities of its own certificate.
	_, intermediate := pem.Decode([]byte(s.dir.read(t, filepath.Base(cert))))
	s.dir.write(t, AuthorityFile, string(intermediate)+s.dir.read(t, filepath.Base(ca))+parts.get(t, "authority"))
	port, remote := FreePort(t), addAddress(t)
	s.Database = Database{loopback(port), loopback(port), ca}
	s.AdminAddr, s.RemoteAddr = s.Addr, fmt.Sprintf("%s:%d", remote, port)

	// The server counts errors only for hosts whose name it has found. So it gets an /etc/hosts of its own.
	hosts := s.dir.write(t, "hosts", "127.0.0.1 localhost\n"+remote+" gateway.curfew.test\n")
	p := Start(t, exec.Command(Find(t, "unshare"), slices.Concat(
		[]string{"--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts, f.initialize(t, s.dir),
			"--defaults-file=" + s.dir.write(t, "my.cnf", parts.get(t, "my.cnf")), "--user=mysql",
			"--bind-address=127.0.0.1," + remote, "--ssl-cert=" + cert, "--ssl-key=" + key,
			"--innodb-lock-wait-timeout=600"},
		mysqldArgs(t, s.dir, port, accountsSQL(f.killPrivilege)), f.args)...))
	p.WaitDial(t, s.Addr)

	run := func(t testing.TB, sql string) {
		s.dir.run(t, Find(t, f.client), "--no-defaults", "--socket="+s.dir.file("s"), "--user=root", "--execute="+sql)
	}
	run(t, parts.get(t, "sql"))
	s.reload = func(t testing.TB) { run(t, f.reloadTLS) }
	return s
}

var lastAddress atomic.Uint32

// addAddress gives the loopback interface another address until the test ends.
func addAddress(t testing.TB) string {
	t.Helper()
	ip, addr := Find(t, "ip", "/usr/sbin/ip"), fmt.Sprint("10.87.255.", 1+lastAddress.Add(1)%250)
	change := func(verb string) {
		if out, err := exec.Command(ip, "address", verb, addr+"/32", "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("ip address %s: %v: %s", verb, err, out)
		}
	}
	change("add")
	t.Cleanup(func() { change("delete") })
	return addr
}
