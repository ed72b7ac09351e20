// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// childVar is set when a test runs itself again, to play a suite. Its value is up to the test.
const childVar = "CURFEW_TEST_CHILD"

// child returns a command that runs the current test again, behind a wrapper if there is one.
func child(t *testing.T, value string, wrapper ...string) *exec.Cmd {
	t.Helper()
	Uncached(t)

	args := append(wrapper, os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	if _, err := exec.LookPath(args[0]); err != nil {
		Unavailable(t, err)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = []string{childVar + "=" + value, "PATH=" + os.Getenv("PATH")}
	return cmd
}

func TestIsolatedMountsAndPinsStayInside(t *testing.T) {
	if dir := os.Getenv(childVar); dir != "" {
		Isolate()
		Check(t, Mounts())
		Check(t, unix.Mount("curfew-test", dir, "tmpfs", 0, ""))
		WriteFile(t, filepath.Join(dir, "leaked"), "")
		Check(t, os.Mkdir("/sys/fs/bpf/leaked", 0o700))
		return
	}
	Need(t, Kernel)

	// The host is a namespace too, so that a failure leaves nothing behind. Its mounts are shared, as under systemd.
	const host = `mount -t bpf bpf /sys/fs/bpf && mount --make-rshared / && "$@" &&
		test ! -e "$0/leaked" && test ! -e /sys/fs/bpf/leaked`
	dir := t.TempDir()
	if out, err := child(t, dir, "unshare", "--mount", "sh", "-c", host, dir).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// A timeout ends a suite in the same way: without its cleanups.
func TestNoProcessOutlivesACrashedSuite(t *testing.T) {
	if path := os.Getenv(childVar); path != "" {
		Isolate()

		// The first daemon exits while the suite runs, and must not stay a zombie. The second has a child of its own.
		const daemons = `gone=$(sh -c 'true & echo $!'); while [ -e /proc/$gone ]; do sleep 0.01; done
			setsid sh -c 'sleep 100 & echo $! >"$0"; wait' "$0" >/dev/null 2>&1 &
			until [ -s "$0" ]; do sleep 0.01; done`
		Check(t, exec.Command("timeout", "60", "sh", "-c", daemons, path).Run())
		panic("as planned")
	}
	Need(t, Isolation)

	path := filepath.Join(t.TempDir(), "pid")
	if out, _ := child(t, path).CombinedOutput(); !strings.Contains(string(out), "panic: as planned") {
		t.Fatalf("the suite said:\n%s", out)
	}
	if pid := strings.TrimSpace(ReadFile(t, path)); unix.Access("/proc/"+pid, unix.F_OK) == nil {
		t.Errorf("process %s is still there", pid)
	}
}

func TestMountsNeedIsolation(t *testing.T) {
	Need(t, Isolation)
	if err := Mounts(); !errors.Is(err, errNotIsolated) {
		t.Errorf("on the host: %v", err)
	}
}

func TestIsolateWithoutPrivilegesUsesAUserNamespace(t *testing.T) {
	if outside := os.Getenv(childVar); outside != "" {
		Isolate()
		Check(t, Mounts())
		if Must(os.Readlink("/proc/thread-self/ns/net"))(t) == outside {
			t.Error("this is the host's network")
		}
		return
	}
	Need(t, tryUserNamespace)

	var wrapper []string
	if os.Geteuid() == 0 {
		wrapper = []string{"setpriv", "--inh-caps=-all", "--bounding-set=-sys_admin"}
	}
	cmd := child(t, Must(os.Readlink("/proc/thread-self/ns/net"))(t), wrapper...)
	log := filepath.Join(t.TempDir(), "log")
	cmd.Args = append(cmd.Args, "-test.testlogfile="+log)

	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got := ReadFile(t, log); !strings.Contains(got, "getenv "+childVar) {
		t.Errorf("go test wouldn't know what the result depends on: %q", got)
	}
}

func TestIsolateNeverFallsBack(t *testing.T) {
	ways := map[string]func(){"Isolate": Isolate, "IsolateOrSkip": IsolateOrSkip, "IsolateIfPossible": IsolateIfPossible}
	if way := ways[os.Getenv(childVar)]; way != nil {
		// These limits belong to the user namespace that the parent has made.
		for _, kind := range []string{"user", "net"} {
			Check(t, os.WriteFile(fmt.Sprintf("/proc/sys/user/max_%s_namespaces", kind), []byte("0"), 0))
		}
		way()
		fmt.Println("went on")
		return
	}
	Need(t, tryUserNamespace)

	for _, tt := range []struct {
		way, ci, want string
		status        int
	}{
		{"Isolate", "", "cannot isolate the tests from the host", 1},
		{"IsolateOrSkip", "true", noSkipsInCI, 1},
		{"IsolateOrSkip", "", "skipped: cannot isolate the tests from the host", 0},
		{"IsolateIfPossible", "", "went on", 0},
	} {
		cmd := child(t, tt.way)
		cmd.Env = append(cmd.Env, "CI="+tt.ci)
		cmd.SysProcAttr = asRootOfUserNamespace()

		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != tt.status || !strings.Contains(string(out), tt.want) {
			t.Errorf("%s with CI=%s: %v\n%s", tt.way, tt.ci, err, out)
		}
	}
}

// A helper that loses its environment calls Isolate for a second time.
func TestIsolateNests(t *testing.T) {
	next := map[string]string{"": "outer", "outer": "inner"}[os.Getenv(childVar)]
	if os.Getenv(childVar) != "" {
		Isolate()
	}
	if next == "" {
		return
	}
	Need(t, Isolation)

	if out, err := child(t, next).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
