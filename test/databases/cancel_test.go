// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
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

// javaClasses has the Java program for all servers. To compile it takes longer than to run it.
type javaClasses struct {
	dir    string
	once   sync.Once
	output []byte
	err    error
}

// compiled returns the directory of the classes.
func (j *javaClasses) compiled(t *testing.T) string {
	t.Helper()
	javac := command(peers.Find(t, "javac"),
		[]string{"-J-XX:TieredStopAtLevel=1", "-d", j.dir, "programs/QueryTimeout.java"})
	j.once.Do(func() { j.output, j.err = javac.CombinedOutput() })
	if j.err != nil {
		t.Fatalf("javac: %v\n%s", j.err, j.output)
	}
	return j.dir
}

// testJDBCQueryTimeout uses one JVM for all cells, because it starts slowly.
func testJDBCQueryTimeout(t *testing.T, f *fixture) {
	hostsFile, hosts := filepath.Join(t.TempDir(), "hosts"), "127.0.0.1 localhost"
	args := []string{"-XX:TieredStopAtLevel=1", "-Djdk.net.hosts.file=" + hostsFile,
		"-cp", f.java.compiled(t) + ":/usr/share/java/postgresql.jar:/usr/share/java/mariadb-java-client.jar",
		"QueryTimeout", f.write}
	for _, at := range f.cells() {
		c := f.newClient(t, at)
		hosts += " " + c.serverName
		args = append(args, at.String(), f.jdbcURL(c))
	}
	if err := os.WriteFile(hostsFile, []byte(hosts+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.directClient().mustRun(t, f.written) // without TLS, the driver signs in to MySQL only if the password is cached
	release := f.blockWrites(t)
	peers.Need(t, "/usr/share/java/postgresql.jar", "/usr/share/java/mariadb-java-client.jar")
	java := start(t, command(peers.Find(t, "java"), args))
	want := java.waitFor(t, `(?m)^direct: (stopped with (57014|70100) .*, then 42)\n`)[1]
	for _, at := range f.cells() {
		if got := java.waitFor(t, `(?m)^`+at.String()+`: (.*)\n`)[1]; got != want {
			t.Errorf("%s: %q, without Curfew %q", at, got, want)
		}
	}
	release(0)
}
