// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"os"
	"path/filepath"
	"strings"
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

// testJDBCQueryTimeout uses one JVM for all cells, because it starts slowly.
func testJDBCQueryTimeout(t *testing.T, f *fixture) {
	hostsFile, hosts := filepath.Join(t.TempDir(), "hosts"), "127.0.0.1 localhost"
	args := []string{"-XX:TieredStopAtLevel=1", "-Djdk.net.hosts.file=" + hostsFile,
		"-cp", "/usr/share/java/postgresql.jar:/usr/share/java/mariadb-java-client.jar", "programs/QueryTimeout.java", f.write}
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
