// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A break-glass kill works without the agent. The user still sees the operator's reason, and the command prints a readable report.
func TestBreakGlassKeepsTheReason(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	made, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	res := r.MustCurfew(t, "kill", "--local", "--subject", "alice", "--reason", "laptop stolen", "--run", r.RunDir())
	if strings.Contains(res.Stdout, "invalid") || !strings.Contains(res.Stdout, "ended for alice on this host ") {
		t.Errorf("the report:\n%s", res.Stdout)
	}
	mustAbort(t, conn)
	harness.Eventually(t, "the agent to know the reason", func() error {
		s, err := r.Control.Session(t.Context(), made.ID.String())
		if err == nil && (s.Ended == nil || s.Ended.Message != "laptop stolen") {
			err = fmt.Errorf("ended: %+v", s.Ended)
		}
		return err
	})
}

// The kernel's map shows the real sockets, also while both processes of the agent are stopped.
func TestKernelMapWithoutTheAgent(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	alice, creds := r.CreateSession(t, "alice", time.Hour)
	_, bobs := r.CreateSession(t, "bob", 2*time.Hour)
	clients := []string{
		mustConnect(t, r.addr, creds).LocalAddr().String(),
		mustConnect(t, r.addr, creds).LocalAddr().String(),
	}
	mustConnect(t, r.addr, bobs)

	for _, pid := range []int{r.ProxyPID(t), r.EnforcerPID()} {
		harness.Signal(t, pid, syscall.SIGSTOP)
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) }) // a proxy process that hangs is killed
	}

	var m api.KernelMap
	out := r.MustCurfew(t, "connections", "--local", "-o", "json").Stdout
	if err := json.Unmarshal([]byte(out), &m); err != nil || len(m.Sessions) != 2 {
		t.Fatalf("%v: %s", err, out)
	}
	first := m.Sessions[0]
	if first.ID != alice.ID || first.Subject != "alice" || first.Deadline.Sub(alice.Deadline).Abs() > time.Second {
		t.Errorf("want alice's session with the deadline %v first: %s", alice.Deadline, out)
	}

	var seen []string
	for _, s := range first.Sockets {
		if s.Leg == "client" && s.Local.String() == r.addr && s.State == "alive" {
			seen = append(seen, s.Remote.String())
		}
	}
	slices.Sort(seen)
	slices.Sort(clients)
	if len(first.Sockets) != 4 || !slices.Equal(seen, clients) {
		t.Errorf("want the clients %v and two upstream sockets: %s", clients, out)
	}

	out = r.MustCurfew(t, "connections", "--local", "--session", alice.ID.Short()).Stdout
	if !strings.Contains(out, "remote "+clients[0]) || !strings.Contains(out, "1 session and 4 sockets") {
		t.Errorf("for one session:\n%s", out)
	}

	out = r.MustCurfew(t, "kill", "--local", "--dry-run", "--subject", "alice").Stdout
	if !regexp.MustCompile(alice.ID.Short() + ` +alice +2\n`).MatchString(out) {
		t.Errorf("the dry run does not count two connections:\n%s", out)
	}
}
