// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// commands matches the blocks of a document that a reader runs. The first group names another terminal.
var commands = regexp.MustCompile("(?ms)^```sh( second terminal)?\n(.*?)^```")

// output collects the output of a command that runs in the background.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// The guide docs/guides/first-kill.md works on a new machine, word for word.
func TestFirstKill(t *testing.T) {
	guide, err := os.ReadFile("/root/first-kill.md")
	kit.Check(t, err)
	begin := time.Now()
	var second *exec.Cmd
	var shown output
	for _, block := range commands.FindAllStringSubmatch(string(guide), -1) {
		if block[1] == "" {
			t.Logf("%s%s", block[2], must(t, "bash", "-ec", block[2]))
			continue
		}
		second = exec.Command("bash", "-ec", block[2])
		second.Stdout, second.Stderr = &shown, &shown
		kit.Must(second.StdinPipe())(t) // a terminal does not end
		kit.Check(t, second.Start())
		eventually(t, "the clock", func() error { return contains(&shown, "connected") })
	}
	if second == nil {
		t.Fatal("the guide has no second terminal")
	}
	err = second.Wait()
	t.Logf("second terminal: %v\n%s\nall in %v", err, &shown, time.Since(begin).Round(time.Second))
	if second.ProcessState.ExitCode() != 4 || contains(&shown, "laptop stolen") != nil {
		t.Error("the second terminal does not show the end of the session")
	}
	must(t, "systemctl", "stop", "curfew-demo")
}

func contains(o *output, text string) error {
	if shown := o.String(); !strings.Contains(shown, text) {
		return fmt.Errorf("%q is not in %q", text, shown)
	}
	return nil
}
