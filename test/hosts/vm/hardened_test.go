// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// Only "vm.sh --hardened" runs these tests, in this order, on the guest that harden.sh has changed.

func TestHardenedHostEndsConnections(t *testing.T) {
	for command, want := range map[string]string{
		"getenforce":                        "Enforcing",
		"cat /sys/kernel/security/lockdown": "[integrity]",
		"sysctl net.core.bpf_jit_harden":    "= 2",
		"systemctl is-active auditd":        "active",
		"findmnt /proc":                     "hidepid=invisible",
		"findmnt /var":                      "noexec",
		"findmnt /usr":                      " ro,",
	} {
		if got := must(t, "sh", "-c", command); !strings.Contains(got, want) {
			t.Fatalf("the guest is not hardened: %s prints no %q: %s", command, want, got)
		}
	}

	configure(t, "")
	must(t, "systemctl", "restart", "curfew")
	startUpstream(t)
	t.Log(must(t, "curfew", "doctor"))

	conn := connect(t, signIn(t, "alice", time.Hour))
	must(t, "curfew", "upgrade")
	if err := probe.Echo(conn); err != nil {
		t.Fatalf("the upgrade has cut the connection: %v", err)
	}
	t.Log(must(t, "curfew", "connections", "--local"))
	t.Log(must(t, "curfew", "kill", "--subject", "alice"))
	probe.MustEnd(t, conn)

	probe.MustEnd(t, connect(t, signIn(t, "carol", 10*time.Second)))
}

// asConfinedRoot runs a command line as root in the domain sysadm_t.
func asConfinedRoot(command string) (string, error) {
	return run("ssh", "-q", "-o", "StrictHostKeyChecking=no", "admin@127.0.0.1", command)
}

func TestHardenedAdministratorLearnsWhatWorks(t *testing.T) {
	must(t, "setsebool", "ssh_sysadm_login", "on")
	if id, err := asConfinedRoot("id"); !strings.Contains(id, "uid=0") || !strings.Contains(id, "sysadm_t") {
		t.Fatalf("the administrator is not confined: %s: %v", id, err)
	}
	startUpstream(t)
	conn := connect(t, signIn(t, "bob", time.Hour))

	for _, command := range []string{
		"kill --subject bob", "kill --local --subject bob", "connections --local", "doctor", "status",
	} {
		out, err := asConfinedRoot("curfew " + command)
		t.Logf("curfew %s:\n%s", command, out)
		if err == nil || !strings.Contains(out, "sysadm_t domain") || !strings.Contains(out, "systemd-run --wait") {
			t.Errorf("curfew %s must fail, and name the cause and the way out: %v", command, err)
		}
		if strings.Contains(out, "as root") || strings.Contains(out, "requires root") || strings.Contains(out, " NO ") {
			t.Errorf("curfew %s tells root to become root, or calls a layer missing", command)
		}
	}

	kit.Must(asConfinedRoot("systemd-run --wait curfew kill --subject bob"))(t)
	probe.MustEnd(t, conn)
}

// This is the recipe of docs/reference/platforms.md, within the unit's sandbox.
func TestHardenedServiceInFIPSMode(t *testing.T) {
	const dropIn = "/etc/systemd/system/curfew.service.d/fips.conf"
	must(t, "mkdir", "-p", filepath.Dir(dropIn))
	kit.Check(t, os.WriteFile(dropIn, []byte("[Service]\nEnvironment="+kit.FIPSOnly+"\n"), 0o644))
	t.Cleanup(func() { must(t, "rm", dropIn) })

	must(t, "systemctl", "daemon-reload")
	must(t, "systemctl", "restart", "curfew")
	startUpstream(t)
	creds := signIn(t, "dave", time.Hour)
	conn := connect(t, creds)

	unapproved := creds.TLS(t, "echo")
	unapproved.CurvePreferences = []tls.CurveID{tls.X25519}
	if other, err := tls.Dial("tcp", serviceAddr, unapproved); err == nil {
		other.Close()
		t.Error("the service accepts X25519 alone, so it is not in FIPS mode")
	}

	must(t, "curfew", "kill", "--subject", "dave")
	probe.MustEnd(t, conn)
}

func TestHardenedHostWithOnlyCgroupV1(t *testing.T) {
	const parameter = "systemd.unified_cgroup_hierarchy=1"

	out, err := run("curfew", "doctor")
	t.Log(out)
	if exit, failed := errors.AsType[*exec.ExitError](err); !failed || exit.ExitCode() != 1 || !strings.Contains(out, parameter) {
		t.Errorf("doctor must exit with 1, and name the boot parameter: %v", err)
	}

	if _, err := run("systemctl", "restart", "curfew"); err == nil {
		t.Fatal("the service has started")
	}
	eventually(t, "the agent's hint", func() error {
		if log := journal(); !strings.Contains(log, parameter) || strings.Contains(log, "status=31/SYS") {
			return fmt.Errorf("the journal must name %s, and no SIGSYS", parameter)
		}
		return nil
	})
}
