// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// client runs the client program of a server in one cell.
type client struct {
	*fixture
	cell
	account    peers.Account
	host, port string
	serverName string // selects the service at the gateway's port; otherwise empty
	keys       string // directory with the session's key files; empty if the program needs none
	agent      *agent // nil for a direct client
	session    string
	subject    string          // of a machine's session
	laptop     *harness.Laptop // has the session; nil for a direct client
}

// setAddr takes HOST:PORT, or the path of a Unix socket. That has no port.
func (c *client) setAddr(addr string) { c.host, c.port, _ = strings.Cut(addr, ":") }

func (c *client) keyFile(name string) string { return filepath.Join(c.keys, name) }

// as returns the client with another account of the database.
func (c *client) as(account peers.Account) *client {
	other := *c
	other.account = account
	return &other
}

// open starts the program. Without statements, it waits for program.send.
func (c *client) open(t *testing.T, statements ...string) *program {
	t.Helper()
	return start(t, c.command(t, c, statements...))
}

// run returns the output and the errors of statements, and the program's exit code.
func (c *client) run(t *testing.T, statements ...string) (string, int) {
	t.Helper()
	var out strings.Builder
	cmd := c.command(t, c, statements...)
	cmd.Stdout, cmd.Stderr = &out, &out
	kit.Check(t, cmd.Start())
	timer := time.AfterFunc(harness.Timeout, func() { _ = cmd.Process.Kill() }) // it may have exited
	_ = cmd.Wait()                                                              // ProcessState has the result
	if !timer.Stop() {
		t.Fatalf("%q does not end: %.300s", statements, &out)
	}
	return strings.TrimSpace(out.String()), cmd.ProcessState.ExitCode()
}

// mustRun is run for statements that must succeed.
func (c *client) mustRun(t *testing.T, statements ...string) string {
	t.Helper()
	out, code := c.run(t, statements...)
	if code != 0 {
		t.Fatalf("%q: exit code %d: %s", statements, code, out)
	}
	return out
}

func newLaptop(t *testing.T, env ...string) *harness.Laptop {
	l := harness.NewLaptop(t)

	// No server here has a public certificate, and parsing the public authorities is most of a client's work.
	l.Env = append([]string{"LC_ALL=C.UTF-8", "SSL_CERT_FILE=" + os.DevNull}, env...)
	return l
}

// command returns a command on a new laptop.
func command(t *testing.T, name string, args []string, env ...string) *exec.Cmd {
	return newLaptop(t, env...).Exec(t, name, args...)
}

// program is a running command. The end of the test kills it.
type program struct {
	*peers.Process
	input io.WriteCloser
}

func start(t *testing.T, cmd *exec.Cmd) *program {
	t.Helper()
	input := kit.Must(cmd.StdinPipe())(t)
	return &program{peers.Start(t, cmd), input}
}

func (p *program) send(t *testing.T, line string) {
	t.Helper()
	kit.Must(fmt.Fprintln(p.input, line))(t)
}

func (p *program) hasExited() bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}

// waitFor waits until the output matches a pattern, and returns the submatches.
func (p *program) waitFor(t *testing.T, pattern string) (match []string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	harness.Eventually(t, pattern, func() error {
		exited := p.hasExited()
		if match = re.FindStringSubmatch(p.Output()); match != nil {
			return nil
		}
		if exited {
			t.Fatalf("the program has ended without %q", pattern)
		}
		return errors.New("not in the output")
	})
	return match
}

// finish closes the input, waits until the program exits, and returns its output.
func (p *program) finish(t *testing.T) string {
	t.Helper()
	_ = p.input.Close() // the exit closes it, too
	select {
	case <-p.Exited():
	case <-time.After(harness.Timeout):
		t.Fatalf("%s does not end", p.Path)
	}
	return p.Output()
}
