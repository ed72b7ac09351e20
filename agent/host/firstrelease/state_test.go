// SPDX-License-Identifier: Apache-2.0

//go:build linux

package firstrelease

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const proxyUser = 65534

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-exc", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func oldState(t *testing.T) string {
	dir := t.TempDir()
	shell(t, dir, "mkdir -p old/cluster outside; touch outside/file old/cluster/trust.json; echo old >old/sessions.db")
	return filepath.Join(dir, "old")
}

func moveState(old string) error {
	return MoveState(filepath.Join(old, "state"), proxyUser, proxyUser, slog.New(slog.DiscardHandler))
}

func TestMoveState(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	const moved, stays = "grep old state/sessions.db; test ! -e sessions.db; ", "grep old sessions.db; test -d cluster; "
	for name, c := range map[string]struct{ before, problem, after string }{
		"whole":         {"", "<nil>", moved + "test $(stat -c %u state/cluster/trust.json) = 65534"},
		"interrupted":   {"mkdir state; mv cluster state", "<nil>", moved + "test -e state/cluster/trust.json"},
		"local kill":    {"touch killed-local.jsonl", "<nil>", moved + "test -e state/killed-local.jsonl"},
		"other files":   {"mkdir lost+found; touch notes", "<nil>", moved + "test -e notes"},
		"both places":   {"mkdir state; echo new >state/sessions.db", "<nil>", stays + "grep new state/sessions.db"},
		"link as state": {"ln -s ../outside state", "state is a link", stays},
		"link as audit": {"ln -s ../outside audit", "audit is a link", stays},
		"hard link":     {"ln ../outside/file cluster/x", "cluster/x is a link", stays},
		"version":       {"echo 2 >state.version", "<nil>", moved + "grep 2 state/state.version"},

		"link without sessions":   {"rm sessions.db; ln -s ../outside state; chown -h 65534 state", "state is a link", ""},
		"link with both places":   {"mkdir state; touch state/sessions.db; ln -s ../outside audit", "audit is a link", stays},
		"link of the host's root": {"rm sessions.db; ln -s ../outside audit", "<nil>", "test -L audit"},
	} {
		t.Run(name, func(t *testing.T) {
			old := oldState(t)
			shell(t, old, "chown 65534 .; "+c.before)
			for range 2 { // systemd starts a failed agent again
				if err := moveState(old); !strings.Contains(fmt.Sprint(err), c.problem) {
					t.Errorf("got %v, want %s", err, c.problem)
				}
			}
			shell(t, old, c.after)
			shell(t, old, `test -z "$(find ../outside ! -uid 0)"; test $(stat -c %u:%a .) = 0:711`)
		})
	}
}

func TestStateOfARunningAgentStays(t *testing.T) {
	old := oldState(t)
	f, err := os.Open(filepath.Join(old, sessionFile))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if err := moveState(old); !strings.Contains(fmt.Sprint(err), "still using it") {
		t.Errorf("got %v", err)
	}
	shell(t, old, "test ! -e state")
}

func TestSharedKeyIsNeverRead(t *testing.T) {
	for _, script := range []string{"true", "mv cluster cluster.old"} {
		old := oldState(t)
		shell(t, old, "touch agent-key.pem; "+script)
		if cert, err := GatewayCertificate(old); cert != nil || err != nil {
			t.Errorf("after %s: %v, %v", script, cert, err)
		}
	}
}
