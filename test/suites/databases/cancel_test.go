// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// testInterrupt checks that Ctrl-C stops a statement.
func testInterrupt(t *testing.T, c *client) {
	release := c.blockWrites(t)
	p := c.beginWrite(t)
	harness.Signal(t, p.Process.Process.Pid, syscall.SIGINT)
	if out := p.finish(t); !strings.Contains(out, c.interrupted) {
		t.Fatalf("the client does not print %q", c.interrupted)
	}
	c.waitNoWriter(t)
	release(0)
}

// javaClasses has a Java program for all servers. To compile it takes longer than to run it.
type javaClasses struct {
	source string
	dir    string
	once   sync.Once
	output []byte
	err    error
}

// compiled returns the directory of the classes.
func (j *javaClasses) compiled(t *testing.T) string {
	t.Helper()
	javac := command(t, peers.Find(t, "javac"),
		[]string{"-J-XX:TieredStopAtLevel=1", "-d", j.dir, j.source})
	j.once.Do(func() { j.output, j.err = javac.CombinedOutput() })
	if j.err != nil {
		t.Fatalf("javac: %v\n%s", j.err, j.output)
	}
	return j.dir
}

// javaCommand runs a class with the JDBC drivers. It can resolve the names of the fixture's services.
func (f *fixture) javaCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	drivers := []string{"/usr/share/java/postgresql.jar", "/usr/share/java/mariadb-java-client.jar"}
	peers.Need(t, drivers...)
	hostsFile, hosts := filepath.Join(t.TempDir(), "hosts"), "127.0.0.1 localhost"
	for _, s := range f.services {
		hosts += " " + s.name + ".curfew.test"
	}
	kit.WriteFile(t, hostsFile, hosts+"\n")
	return command(t, peers.Find(t, "java"), append([]string{"-XX:TieredStopAtLevel=1", "-Djdk.net.hosts.file=" + hostsFile,
		"-cp", strings.Join(append(drivers, f.java.compiled(t)), ":")}, args...))
}

// testJDBCQueryTimeout uses one JVM for all cells, because it starts slowly.
func testJDBCQueryTimeout(t *testing.T, f *fixture) {
	args := []string{"QueryTimeout", f.write}
	for _, at := range f.cells() {
		args = append(args, at.String(), f.jdbcURL(f.newClient(t, at)))
	}
	cmd := f.javaCommand(t, args...)
	f.directClient().mustRun(t, f.written) // without TLS, the driver signs in to MySQL only if the password is cached
	release := f.blockWrites(t)
	java := start(t, cmd)
	want := java.waitFor(t, `(?m)^direct: (stopped with (57014|70100) .*, then 42)\n`)[1]
	for _, at := range f.cells() {
		if got := java.waitFor(t, `(?m)^`+at.String()+`: (.*)\n`)[1]; got != want {
			t.Errorf("%s: %q, without Curfew %q", at, got, want)
		}
	}
	release(0)
}
