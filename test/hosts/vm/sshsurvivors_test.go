// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

// mustCount fails the test unless a kill notes exactly these jobs as unmarked processes of the shared account.
func (h *host) mustCount(result api.KillResult, service string, jobs ...string) {
	h.t.Helper()
	h.mustRun(jobs...)

	got := result.Survivors.Unmarked
	if len(got) != 1 || got[0].UnixUser != account || got[0].Service != service || got[0].Count != len(jobs) {
		h.t.Fatalf("unmarked: %+v, want %v\n%s", got, jobs, must(h.t, "ps", "-f", "-u", account))
	}
	for _, name := range jobs {
		if !slices.Contains(got[0].PIDs, h.pid(name)) {
			h.t.Errorf("the job %s is not in %+v", name, got)
		}
	}
}

func TestProcessesWithoutAMarkAreCounted(t *testing.T) {
	h := newHostWith(t, systemSSH)
	h.startJob(h.login(newPerson(t, "colleague", time.Hour), systemSSH), "colleague")
	h.startJob(h.login(newPerson(t, "tidy", time.Hour), systemSSH), "tidy")
	if got := kill(t, "--subject", "tidy").Survivors; !got.IsZero() {
		t.Errorf("an ordinary kill notes %+v\n%s", got, must(t, "ps", "-f", "-u", account))
	}

	h.directLogin(systemSSH).run("tmux -L old new-session -d job first\n" +
		"tmux -L old display -p '#{pid}' >" + jobDir + "/tmux.pid")
	l := h.login(newPerson(t, "tom", time.Hour), systemSSH)
	l.run("tmux -L old new-window job pane\nsystemd-run --user --collect job unit")
	kit.Check(t, l.Close())

	jobs := []string{"tmux", "first", "pane", "unit"}
	h.awaitJobs(jobs...)
	must(t, "curfew", "upgrade")
	t.Log(must(t, "curfew", "kill", "--subject", "tom", "--dry-run"))
	h.mustCount(kill(t, "--subject", "tom"), "", jobs...)
}

func TestProcessesOfDropbearAreCounted(t *testing.T) {
	dropbear := sshService{"dropbear", 10027, 27, "end-on-kill"}
	h := newHostWith(t, dropbear)
	keys := "/home/" + account + "/.ssh/authorized_keys"
	writeFile(t, keys, must(t, "cat", keys+"2")+"\n", 0o644)
	must(t, "mkdir", "-p", "/etc/dropbear")
	startUnit(t, "dropbear", "dropbear", "-F", "-R", "-p", loopback(dropbear.sshdPort))
	dial(t, dropbear.sshdPort)

	h.startJob(h.login(newPerson(t, "dora", time.Hour), dropbear), "job")
	h.mustCount(kill(t, "--subject", "dora"), dropbear.name, "job")
}

func testLateMaintenance(t *testing.T) {
	h := newHost(t)
	for _, name := range []string{"good", "thief"} {
		h.startJob(h.login(newPerson(t, name, time.Hour), systemSSH), name)
	}

	t.Cleanup(func() { must(t, "systemctl", "start", "curfew") })
	must(t, "systemctl", "stop", "curfew")
	kill(t, gateway.socket(), "--subject", "thief")
	if result := kill(t, gateway.socket(), "--all", "--spare-processes"); len(result.Verdict.Problems) > 0 {
		t.Errorf("the verdict: %+v", result.Verdict)
	}

	must(t, "systemctl", "start", "curfew")
	awaitCluster(t)
	h.awaitReview()
	h.mustRun("good")
	h.mustBeGone("thief")

	l := h.login(newPerson(t, "good", time.Hour), systemSSH)
	if result := kill(t, gateway.socket(), "--service", systemSSH.name, "--spare-processes"); result.AllProcesses().GoOn != 1 {
		t.Errorf("the report: %+v", result)
	}
	l.awaitEnd()
	h.awaitReview()
	h.mustRun("good")

	kill(t, gateway.socket(), "--subject", "good")
	h.mustBeGone("good")
}
