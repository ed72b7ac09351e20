// SPDX-License-Identifier: Apache-2.0

package peers

import "testing"

// Trusting is a Database that also accepts the certificates of an authority of Curfew. All its settings for that are
// those that "curfew authority show" prints.
//
// It was in use before it got them. It had another authority, the user Namesake, and a password policy if the server
// can have one. The test fails if the steps disturb its applications.
type Trusting struct {
	Database
	// AdminAddr is where Admin logs in with a password. For Redis, it is the path of a Unix socket.
	AdminAddr string
	// RemoteAddr is a second address of MySQL and MariaDB. Clients there come from another host than localhost, so the
	// server counts their errors.
	RemoteAddr string
	// Socket is the directory of PostgreSQL's Unix socket. Its port is that of AdminAddr.
	Socket string
	// Nameless says that the server's certificate names no host.
	Nameless bool
	// Crash kills MySQL or MariaDB, and starts it again.
	Crash func()

	dir    serverDir
	reload func(testing.TB) // returns when new connections get the changed files
}

// Parts has the contents that "curfew authority show" prints, by the names of the parts.
type Parts map[string]string

// Show returns the parts for a server that has the authority's public part at path. The flags are further
// ones for the command.
type Show func(path string, flags ...string) Parts

// AuthorityFile has the authorities that the server trusts. See Trusting.Edit.
const AuthorityFile = "curfew.crt"

func (p Parts) get(t testing.TB, name string) string {
	t.Helper()
	if p[name] == "" {
		t.Fatalf("the part %q is missing in %q", name, p)
	}
	return p[name] + "\n"
}

// newTrusting prepares the directory of a server that runs as a system user.
func newTrusting(t testing.TB, user string, show Show, flags ...string) (*Trusting, Parts) {
	t.Helper()
	s := &Trusting{dir: newServerDir(t, user)}
	parts := show(s.dir.file(AuthorityFile), flags...)
	s.dir.write(t, AuthorityFile, parts.get(t, "authority"))
	return s, parts
}

// Edit changes a file of the running server, and makes the server read it. It returns a function that undoes both.
func (s *Trusting) Edit(t testing.TB, name string, change func(old string) string) (undo func()) {
	t.Helper()
	old := s.dir.read(t, name)
	set := func(content string) {
		s.dir.write(t, name, content)
		s.reload(t)
	}
	set(change(old))
	return func() { set(old) }
}
