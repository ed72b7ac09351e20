// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// newerPackage returns the path of a package with a higher version.
func newerPackage(t *testing.T) string {
	t.Helper()
	packages, err := filepath.Glob("/root/newer/curfew_*.deb")
	if err != nil || len(packages) != 1 {
		t.Fatal(packages, err)
	}
	return packages[0]
}

// install installs that package again. For dpkg that is an upgrade.
func install(t *testing.T) {
	t.Helper()
	t.Log(must(t, "dpkg", "-i", newerPackage(t)))
}

func TestUpgrade(t *testing.T) {
	startUpstream(t)
	creds := signIn(t, "upgraded", time.Hour)
	conn, pid := connect(t, creds), mainPID(t)
	t.Log(must(t, "apt", "install", "--yes", newerPackage(t)))
	status := must(t, "env", "XDG_CONFIG_HOME="+t.TempDir(), "curfew", "status") // root has an ended session
	if !regexp.MustCompile(`(?s)version: +999\.0\.0.*old process: .* relaying 1 connection`).MatchString(status) {
		t.Errorf("the status after an upgrade:\n%s\n%s", status, journal())
	}
	if err := probe.Echo(conn); err != nil || mainPID(t) != pid {
		t.Fatalf("the upgrade has cut the stream: %v\n%s", err, journal())
	}
	fresh := connect(t, creds)
	must(t, "systemctl", "reload", "curfew")
	must(t, "curfew", "kill", "--subject", "upgraded")
	probe.MustEnd(t, conn)
	probe.MustEnd(t, fresh)

	configure(t, "unknown_key: 1\n")
	if install(t); mainPID(t) != pid {
		t.Error("an upgrade with a wrong configuration did not keep the old version running")
	}
	configure(t, "")

	must(t, "systemctl", "stop", "curfew")
	install(t)
	if state, _ := run("systemctl", "is-active", "curfew"); state != "inactive" {
		t.Errorf("a stopped service is %s after an upgrade", state)
	}
	must(t, "systemctl", "start", "curfew")
}

// This is the last test, after the reboot.
func TestPurge(t *testing.T) {
	must(t, "apt-get", "purge", "-y", "curfew")
	for _, pattern := range []string{
		"/etc/curfew", "/var/lib/curfew*", "/var/lib/private/curfew*", "/run/curfew", "/sys/fs/bpf/curfew*", "/usr/bin/curfew*",
		"/etc/systemd/system/curfew*", "/etc/systemd/system/*/curfew*", "/sys/fs/cgroup/*/curfew*",
	} {
		if left, err := filepath.Glob(pattern); err != nil || len(left) > 0 {
			t.Errorf("left after a purge: %v, %v", left, err)
		}
	}
	awaitNoTracing(t)
	for _, user := range []string{"curfew", "curfew-connector"} {
		if out, err := run("id", user); err == nil {
			t.Errorf("the user is left: %s", out)
		}
	}
	if out, err := run("pgrep", "-l", "curfew"); err == nil {
		t.Errorf("processes are left: %s", out)
	}
}
