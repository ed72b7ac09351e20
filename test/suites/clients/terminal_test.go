// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// terminal is a program on a terminal of its own.
type terminal struct {
	*peers.Process
	keys io.Writer
}

// openTerminal runs a shell command on a terminal of a laptop.
func openTerminal(t *testing.T, laptop *harness.Laptop, command string) *terminal {
	t.Helper()
	// The end of script hangs up the terminal, which ends the command. Under nohup, the command would ignore that.
	cmd := laptop.Exec(t, "env", "--default-signal=HUP", peers.Find(t, "script"), "-qefc", command, "/dev/null")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that times out runs no cleanup
	cmd.Env = append(cmd.Env, "TERM=dumb", "PAGER=cat", "PSQL_PAGER=", "HISTFILE=/dev/null",
		"PASSWORD="+peers.MariaDBPassword)
	keys := kit.Must(cmd.StdinPipe())(t)
	return &terminal{Process: peers.Start(t, cmd), keys: keys}
}

// enter types a line.
func (y *terminal) enter(t *testing.T, line string) {
	t.Helper()
	kit.Must(io.WriteString(y.keys, line+"\n"))(t)
}

// wait waits until the terminal shows text after its first n bytes.
func (y *terminal) wait(t *testing.T, n int, text string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%q on the terminal", text), func() error {
		y.mustRun(t, text)
		if out := y.Output(); !strings.Contains(out[min(n, len(out)):], text) {
			return fmt.Errorf("it shows %q", out)
		}
		return nil
	})
}

// mustRun fails the test if the program has ended, and does not show text.
func (y *terminal) mustRun(t *testing.T, text string) {
	t.Helper()
	select {
	case <-y.Exited():
		if !strings.Contains(y.Output(), text) {
			t.Fatalf("the program has ended: %s", y.Output())
		}
	default:
	}
}

// match waits until the terminal shows a line after its first n bytes, and returns it.
func (y *terminal) match(t *testing.T, n int, line *regexp.Regexp) (found string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%q on the terminal", line), func() error {
		if found = strings.TrimSpace(line.FindString(y.since(n))); found == "" {
			return fmt.Errorf("it shows %q", y.since(n))
		}
		return nil
	})
	return found
}

var escapes = regexp.MustCompile(`\x1b\[[0-9;?]*[a-zA-Z]|\r`)

// since returns what the terminal shows after its first n bytes.
func (y *terminal) since(n int) string { return escapes.ReplaceAllString(y.Output()[n:], "") }

// Programs such as curfew up do not read the terminal, and must still end with their test, also under nohup.
func TestProgramsEndWithTheirTerminal(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	var pid string
	t.Run("terminal", func(t *testing.T) {
		pid = openTerminal(t, harness.NewLaptop(t), "echo $$; exec sleep 300").match(t, 0, regexp.MustCompile(`\d+\n`))
	})
	harness.Eventually(t, "the program to end", func() error {
		if _, err := os.Readlink("/proc/" + pid + "/exe"); err == nil {
			return fmt.Errorf("process %s runs", pid)
		}
		return nil
	})
}
