// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package demo tests the demo and the agent without privileges. Any user can run it.
package demo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// containerCapabilities are those that Docker gives to root by default.
const containerCapabilities = "-all,+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap," +
	"+net_bind_service,+net_raw,+sys_chroot,+mknod,+audit_write,+setfcap"

// stranger is a user who cannot use the kernel's enforcement.
type stranger struct {
	name   string
	uid    int
	prefix []string // the command that runs a program as this user
}

func strangers() []stranger {
	if os.Geteuid() != 0 {
		return []stranger{{name: "this user", uid: os.Geteuid()}}
	}

	return []stranger{
		{"nobody", 65534, []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}},
		{"a user without a name", 54321, []string{"setpriv", "--reuid=54321", "--regid=0", "--clear-groups"}},
		{"root in a container", 0, []string{"setpriv", "--inh-caps=-all", "--bounding-set=" + containerCapabilities}},
	}
}

// run runs a program to its end, with tmp for its temporary files.
func (s stranger) run(t *testing.T, tmp string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	laptop := harness.NewLaptop(t)
	laptop.Env = []string{"TMPDIR=" + tmp}

	args = slices.Concat(s.prefix, args)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = tmp
	cmd.Env = laptop.Environ()
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }

	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("%v hangs:\n%s", args, out)
	}
	return string(out), err
}

// publicDir returns a directory of a user that all others can enter, unlike that of t.TempDir.
func publicDir(t *testing.T, uid int) string {
	dir := kit.Must(os.MkdirTemp("", "demo-"))(t)
	t.Cleanup(func() { kit.Check(t, os.RemoveAll(dir)) })

	kit.Check(t, os.Chmod(dir, 0o755))
	kit.Check(t, os.Chown(dir, uid, -1))
	return dir
}

// eachStranger runs a test for each stranger. bin has the programs, and tmp is empty.
func eachStranger(t *testing.T, test func(t *testing.T, s stranger, bin, tmp string)) {
	kit.SkipIfShort(t, "builds and runs the programs")

	bin := publicDir(t, os.Geteuid())
	kit.Check(t, exec.Command("install", "-m", "755", harness.Binary(t), harness.Demo(t), bin).Run())

	for _, s := range strangers() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			test(t, s, bin, publicDir(t, s.uid))
		})
	}
}

// story is what a demo without the kernel must print, in this order.
var story = []string{
	"enforcement: userspace",

	"alice signs in",
	"reads: hello alice",
	"time is up: 3 of 3",
	"closed with code 1008",
	"curfew: your session has ended: it reached its time limit",

	`$ curfew kill --subject alice --reason "laptop stolen"`,
	"alice  clock", // a row of the report
	"1 session and 4 connections ended for alice on 3 nodes",
	"Access may not be fully terminated",
	"exits with code 3",
	"closed with code 1008",
	`an administrator terminated it (killed): "laptop stolen"`,
	"all nodes refuse",
}

func TestDemoRunsWithoutTheKernel(t *testing.T) {
	eachStranger(t, func(t *testing.T, s stranger, bin, tmp string) {
		out, err := s.run(t, tmp, filepath.Join(bin, "curfew-demo"), "--streams", "3", "--session", "3s")
		if err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		t.Log(out)

		rest := out
		for _, want := range story {
			_, after, found := strings.Cut(rest, want)
			if !found {
				t.Fatalf("the output lacks %q, or has it too early", want)
			}
			rest = after
		}

		lines := strings.Split(strings.TrimSpace(out), "\n")
		for _, line := range []string{lines[0], lines[len(lines)-1]} {
			if !strings.Contains(line, "This run skip") || !strings.Contains(line, "kernel enforcement") ||
				!strings.Contains(line, "requires root") {
				t.Errorf("%q does not say what is left out, and what that needs", line)
			}
		}

		if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
			t.Errorf("files are left: %v, %v", left, err)
		}
	})
}

func TestDemoTellsRootWithoutCapabilitiesWhatToDo(t *testing.T) {
	eachStranger(t, func(t *testing.T, s stranger, bin, tmp string) {
		if s.uid != 0 {
			return
		}

		out, err := s.run(t, tmp, "setpriv", "--bounding-set=-all", filepath.Join(bin, "curfew-demo"))
		if err == nil || !strings.Contains(out, "as an ordinary user") {
			t.Errorf("%v:\n%s", err, out)
		}
	})
}

func TestAgentNeverFallsBack(t *testing.T) {
	eachStranger(t, func(t *testing.T, s stranger, bin, tmp string) {
		user := "nobody"
		if s.uid != 0 {
			user = fmt.Sprint(s.uid)
		}

		path := filepath.Join(tmp, "curfew.yaml")
		kit.Check(t, os.WriteFile(path, fmt.Appendf(nil, `name: no-fallback
listen: [127.0.0.1:18443]
url: https://127.0.0.1:18443
state: %[1]s/state
run: %[1]s/run
user: %[2]s
services: [{name: app, upstream: "127.0.0.1:1", allow: "false"}]
`, tmp, user), 0o600))
		kit.Check(t, os.Chown(path, s.uid, -1))

		out, err := s.run(t, tmp, filepath.Join(bin, "curfew"), "agent", "--config", path)
		refused := strings.Contains(out, "not permitted") || strings.Contains(out, "permission denied")
		if err == nil || !refused || strings.Contains(out, "enforcement is in user space") {
			t.Errorf("%v:\n%s", err, out)
		}
	})
}
