// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestKillEndsJobsBehindAConnector(t *testing.T) {
	h := newConnectorHost(t)
	h.restart("")
	colleague := h.loginOf("cole")
	h.startJob(colleague, "cole")
	h.startJob(h.loginOf("cora"), "cora")

	result := kill(t, "--subject", "cora")
	h.mustBeGone("cora")
	h.mustRun("cole")
	colleague.run("true")
	p := h.mustList(result.ProcessList, "cora")
	if p.Outcome != api.OutcomeEnded || p.Subject != "cora" || p.UnixUser != account || len(result.Untracked) > 0 {
		t.Errorf("the kill reports %+v", result)
	}

	owner := must(t, "ps", "-o", "user:32=", "-p", unitProperty(t, connectorUnit, "MainPID"))
	if owner != "curfew-connector" {
		t.Errorf("the connector runs as %s", owner)
	}
	if !mayOpenProcessesSocket(t, owner) || mayOpenProcessesSocket(t, account) {
		t.Errorf("only the connector may open the socket:\n%s", must(t, "namei", "-l", processesSocket))
	}
}

// mayOpenProcessesSocket reports whether a Unix user has permission to connect to the privileged unit.
func mayOpenProcessesSocket(t *testing.T, unixUser string) bool {
	t.Helper()
	const script = `socket(my $s, AF_UNIX, SOCK_STREAM, 0) or die $!;
		connect($s, pack_sockaddr_un(shift)) or print $! + 0`
	errno := must(t, "setpriv", "--reuid", unixUser, "--regid", unixUser, "--init-groups",
		"perl", "-MSocket", "-e", script, processesSocket)

	if errno != "" && errno != strconv.Itoa(int(syscall.EACCES)) {
		t.Fatalf("connect as %s: errno %s", unixUser, errno)
	}
	return errno == ""
}

// mustWorkUntracked checks that a login works, and that the kill admits that the user's job may still be running.
func (h *connectorHost) mustWorkUntracked(subject string) {
	h.t.Helper()
	h.startJob(h.loginOf(subject), subject)

	result := kill(h.t, "--subject", subject)
	h.mustRun(subject)
	isUntrackedLogin := func(u api.UnmarkedProcesses) bool { return u.Connector == "guest" && u.Service == "far.guest" }
	if !slices.Contains(result.Untracked, "far") && !slices.ContainsFunc(result.Survivors.Unmarked, isUntrackedLogin) {
		h.t.Errorf("the kill of %s doesn't say that processes may still run: %+v", subject, result)
	}
}

// A link in place of the directory for pins keeps the privileged unit from loading the programs.
func TestProcessesUnitFailsWithoutStoppingTheConnector(t *testing.T) {
	h := newConnectorHost(t)
	awaitNoTracing(t)
	must(t, "ln", "-s", "/dev/null", pinRoot)
	t.Cleanup(func() { _ = syscall.Unlink(pinRoot) }) // the test may have removed it

	h.restart("")
	h.mustWorkUntracked("fay")
	awaitProperty(t, processesUnit, "ActiveState", "failed")

	// Tracking begins without a restart of the connector.
	kit.Check(t, os.Remove(pinRoot))
	must(t, "systemctl", "reset-failed", processesUnit)
	must(t, "systemctl", "start", processesUnit)
	h.startJob(h.loginOf("gil"), "gil")
	kill(t, "--subject", "gil")
	h.mustBeGone("gil")
}

func TestProcessesUnitStopsAndCrashes(t *testing.T) {
	h := newConnectorHost(t)
	h.restart("")
	stays := h.loginOf("sam")
	h.startJob(stays, "sam")
	h.startJob(h.loginOf("sue"), "sue")

	pid := kit.Must(strconv.Atoi(unitProperty(t, processesUnit, "MainPID")))(t)
	signalTo(t, pid, syscall.SIGKILL)
	awaitProperty(t, processesUnit, "NRestarts", "1")
	awaitProperty(t, processesUnit, "ActiveState", "active")
	kill(t, "--subject", "sue")
	h.mustBeGone("sue")

	must(t, "systemctl", "stop", processesUnit)
	stays.run("true")
	h.mustWorkUntracked("sid")

	out, err := run("curfew", "kill", "--subject", "sam")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("a kill that can't reach a tracked job must exit with 3: %v\n%s", err, out)
	}
	h.mustRun("sam")

	must(t, "systemctl", "start", processesUnit)
	eventuallyWithin(t, 2*harness.Timeout, "the pending kill", func() error {
		if isRunning(h.pid("sam")) {
			return errors.New("the job still runs")
		}
		return nil
	})
}

func TestProcessesSettingOfAConnector(t *testing.T) {
	h := newConnectorHost(t)
	h.restart("processes: true\n")
	h.startJob(h.loginOf("tia"), "tia")
	kill(t, "--subject", "tia")
	h.mustBeGone("tia")

	must(t, "systemctl", "stop", processesUnit)
	if conn, err := h.dial(newPerson(t, "tom", time.Hour), "far"); err == nil {
		defer conn.Close()
		kit.Check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
		got, err := io.ReadAll(conn)
		if os.IsTimeout(err) || strings.Contains(string(got), "OpenSSH") {
			t.Errorf("with processes: true, the connector didn't refuse an untracked login: %q, %v", got, err)
		}
	} else if !probe.IsEnd(t, err) {
		t.Error(err)
	}

	h.restart("processes: never\n")
	awaitProperty(t, processesUnit, "ActiveState", "inactive")
	awaitNoTracing(t)
	h.mustWorkUntracked("ned")
}

func TestProcessesBehindAConnectorAcrossAnUpgrade(t *testing.T) {
	h := newConnectorHost(t)
	h.restart("")
	stays := h.loginOf("uma")
	h.startJob(stays, "uma")
	h.startJob(h.loginOf("uli"), "uli")

	install(t)
	stays.run("true")
	kill(t, "--subject", "uli")
	h.mustBeGone("uli")

	old := unitProperty(t, processesUnit, "MainPID")
	h.restart("")
	if unitProperty(t, processesUnit, "MainPID") == old {
		t.Error("the privileged unit still runs the old program after a restart of the connector")
	}
	h.mustRun("uma")
	kill(t, "--subject", "uma")
	h.mustBeGone("uma")
}

func TestProcessesCommandsOnAConnectorsHost(t *testing.T) {
	hideAgent(t)
	h := newConnectorHost(t)
	h.restart("")
	h.startJob(h.directLogin(systemSSH), "direct")
	h.startJob(h.loginOf("lou"), "lou")

	l := h.loginOf("kay")
	if out, err := l.try("curfew keep away job without-root"); err == nil {
		t.Errorf("keep works without root: %s", out)
	}
	l.run("sudo curfew keep setsid -f job kept " + secretJob + " >/dev/null 2>&1\nsudo away job not-kept")
	h.awaitJobs("kept", "not-kept")

	kill(t, "--subject", "kay")
	h.mustBeGone("not-kept")
	h.mustRun("kept", "lou")
	eventually(t, "a record of the kept program", func() error {
		_, err := run("journalctl", "--identifier", "curfew", "--facility", "authpriv", "--grep", "setsid")
		return err
	})
	if log := must(t, "journalctl", "--identifier", "curfew"); strings.Contains(log, secret) {
		t.Errorf("an argument is in:\n%s", log)
	}

	// A local kill is for when the node that carried the logins is lost.
	must(t, "systemctl", "stop", gateway.name)
	t.Log(must(t, "env", "-u", "CURFEW_SOCKET", "curfew", "kill", "--local", "--all"))
	h.mustBeGone("lou")
	h.mustRun("kept", "direct")
}

// hideAgent makes the guest look like a host that never ran an agent, until the test ends.
func hideAgent(t *testing.T) {
	t.Helper()
	t.Cleanup(func() { must(t, "systemctl", "start", "curfew") })
	must(t, "systemctl", "stop", "curfew")

	for _, path := range []string{configPath, "/run/curfew", "/var/lib/curfew"} {
		kit.Check(t, os.Rename(path, path+".hidden"))
		t.Cleanup(func() { kit.Check(t, errors.Join(os.RemoveAll(path), os.Rename(path+".hidden", path))) })
	}
}
