// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// Database is a server with passwords and TLS, as in production. It also accepts clients without TLS.
//
// SQL servers have the database "shop", and a second schema "scratch". Alice and Bob are ordinary users, and Admin may
// do everything. Redis has only its default user, with Alice's password.
type Database struct {
	Addr    string
	TLSAddr string // differs from Addr only for Redis
	CA      string // file with the authorities of the server's certificate
}

// Account is a user of a Database.
type Account struct{ User, Password string }

// The accounts of a Database.
var (
	Alice = Account{"alice", MariaDBPassword}
	Bob   = Account{"bob", "builder"}
	Admin = Account{"dba", "keeper"}
	// Canceller is for cancel_as. It has only the privileges to end connections of ordinary users.
	Canceller = Account{"curfew", "nightfall"}
)

// PasswordFile returns a file with the password, which only the test's user can read.
func (a Account) PasswordFile(t testing.TB) string {
	t.Helper()
	path := kit.TempFile(t, "password", a.Password+"\n")
	return path
}

// serverDir is a temporary directory that belongs to the system user of a server.
type serverDir struct {
	path  string
	owner *syscall.Credential
}

func newServerDir(t testing.TB, user string) serverDir {
	t.Helper()
	path := kit.Must(os.MkdirTemp("", "curfew-"+user+"-"))(t)
	t.Cleanup(func() { os.RemoveAll(path) })
	d := serverDir{path, credential(t, user)}
	d.chown(t, path)
	return d
}

func (d serverDir) chown(t testing.TB, path string) {
	t.Helper()
	kit.Check(t, os.Chown(path, int(d.owner.Uid), int(d.owner.Gid)))
}

func (d serverDir) file(name string) string { return filepath.Join(d.path, name) }

// write returns the path of a new file of the server.
func (d serverDir) write(t testing.TB, name, content string) string {
	t.Helper()
	kit.WriteFile(t, d.file(name), content)
	d.chown(t, d.file(name))
	return d.file(name)
}

func (d serverDir) read(t testing.TB, name string) string {
	t.Helper()
	return kit.ReadFile(t, d.file(name))
}

// certificate returns the files of a new certificate for 127.0.0.1.
func (d serverDir) certificate(t testing.TB) (cert, key, ca string) {
	t.Helper()
	c := selfsigned.NewIssued(t)
	return d.write(t, "tls.pem", string(selfsigned.Chain(c.Leaf, c.Intermediate))),
		d.write(t, "tls.key", string(c.Key)), d.write(t, "root.pem", string(c.Root))
}

// command returns a command that runs as the server's user.
func (d serverDir) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = d.path, &syscall.SysProcAttr{Credential: d.owner}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8"} // the tester may have set PGSSLMODE or the like
	return cmd
}

// run runs a command as the server's user. The test fails if the command does.
func (d serverDir) run(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := d.command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", filepath.Base(program), err, out)
	}
}
