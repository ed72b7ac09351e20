// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// Neither process depends on the reader of the log, which first stalls and then goes away.
func TestReaderOfTheLogFails(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "log")
	kit.Check(t, syscall.Mkfifo(pipe, 0o600))
	reader := kit.Must(os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0))(t)
	defer reader.Close()
	r := &rig{echo: startEcho(t), addr: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))}
	r.Agent = harness.Start(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ""),
		Wrapper: []string{"sh", "-c", `exec "$@" 2>"$0"`, pipe}})
	_, alice := r.CreateSession(t, "alice", time.Hour)
	_, bob := r.CreateSession(t, "bob", time.Hour)
	killed, kept := mustConnect(t, r.addr, alice), mustConnect(t, r.addr, bob)
	for range 300 { // their lines are twice as long as a pipe
		mustConnect(t, r.addr, bob).Close()
	}
	r.MustCurfew(t, "kill", "--subject", "alice")
	mustAbort(t, killed)

	reader.Close()
	r.Configure(t, harness.Config{Services: "  - nonsense\n"})
	if res := r.Curfew(t, "reload", "--run", r.RunDir()); res.Code == 0 { // the privileged process logs this
		t.Errorf("reload: %+v", res)
	}
	harness.Eventually(t, "the problem in the status", func() error {
		mustConnect(t, r.addr, bob).Close()
		return r.prints(t, "log lines were dropped", "status")
	})
	if err := probe.Echo(kept); err != nil {
		t.Errorf("a connection without a reader of the log: %v", err)
	}
}
