// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// annsScript starts a job in each way that could escape from a login. It also starts what must stay.
const annsScript = `
nohup job nohup >/dev/null 2>&1 &
away job setsid
tmux new-session -d "trap '' HUP; job tmux"
systemd-run --quiet --user --scope away job user-scope
away job loop sh -c 'while job respawned; [ -d ` + jobDir + ` ]; do :; done'
away sudo job sudo
away sudo su -c 'job su'

sudo sh -ec '
	systemctl restart daemon ssh
	/usr/sbin/sshd -p 23 -o UsePAM=no -o PidFile=` + jobDir + `/sshd-by-hand.pid'
`

// startUnits starts a daemon, and a socket at which systemd starts an sshd for each connection.
func startUnits(t *testing.T) {
	t.Helper()
	units := map[string]string{
		"daemon.service":     "[Service]\nExecStart=job daemon\n",
		"activated.socket":   "[Socket]\nListenStream=" + loopback(activatedSSH.sshdPort) + "\nAccept=yes\n",
		"activated@.service": "[Service]\nExecStart=-/usr/sbin/sshd -i\nStandardInput=socket\nKillMode=process\n",
	}
	for name, text := range units {
		writeFile(t, "/run/systemd/system/"+name, text, 0o644)
	}

	t.Cleanup(func() { must(t, "systemctl", "stop", "daemon", "activated.socket") })
	must(t, "systemctl", "start", "activated.socket")
}

// One kill serves both halves, because each login takes seconds in CI's guest.
func TestKillEndsWhatLoginsStarted(t *testing.T) {
	h := newHostWith(t, systemSSH, byHandSSH, activatedSSH)
	startUnits(t)
	ann := newPerson(t, "ann", time.Hour)
	ben := newPerson(t, "ben", time.Hour)

	// These logins also keep the account's systemd alive, which would otherwise end the user's scopes by itself.
	bens := h.login(ben, systemSSH)
	bens.run("away job ben")
	direct := h.directLogin(systemSSH)
	direct.run("away job direct")

	anns := h.login(ann, systemSSH)
	anns.run(annsScript)
	anns.start("job no-terminal")
	anns.startAtTerminal("trap '' HUP; job terminal")
	h.loginAs("root", ann, systemSSH).run("away job root")
	h.login(ann, activatedSSH).run("away job socket-activated")

	h.login(ben, byHandSSH).run("away job ben-by-hand")
	h.directLogin(byHandSSH).run("away job direct-by-hand")

	ending := []string{
		"nohup", "setsid", "tmux", "user-scope", "loop", "respawned", "sudo", "su", "no-terminal", "terminal", "root",
		"socket-activated",
	}
	staying := []string{"ben", "direct", "daemon", "sshd-by-hand", "ben-by-hand", "direct-by-hand"}
	h.awaitJobs(ending...)
	h.awaitJobs(staying...)

	result := kill(t, "--subject", "ann")
	h.mustBeGone(ending...)
	for _, name := range ending {
		if p := h.mustList(result.ProcessList, name); p.Outcome != api.OutcomeEnded || p.Subject != "ann" {
			t.Errorf("the report has the job %s as %+v", name, p)
		}
	}
	if pid, err := readPID(jobDir + "/respawned.pid"); err == nil && isRunning(pid) {
		t.Errorf("the loop has started process %d", pid)
	}

	bens.run("true")
	direct.run("true")
	must(t, "systemctl", "is-active", "ssh", "daemon", "curfew")
	h.mustRun(staying...)
}

// An sshd that one person has started serves others as any sshd does, also without PAM.
func TestProcessesAtAnSSHDStartedByHand(t *testing.T) {
	h := newHostWith(t, systemSSH, byHandSSH)
	h.login(newPerson(t, "cat", time.Hour), systemSSH).run(
		"away sudo job sshd /usr/sbin/sshd -D -p 23 -o UsePAM=no -o PidFile=none")
	h.awaitJobs("sshd")
	h.startJob(h.directLogin(byHandSSH), "direct")

	kill(t, "--subject", "cat")
	h.startJob(h.login(newPerson(t, "dan", time.Hour), byHandSSH), "dan")
	kill(t, "--subject", "dan")

	h.mustBeGone("dan")
	h.mustRun("sshd", "direct")
}

func TestProcessesOfAnotherLiveSessionStay(t *testing.T) {
	h := newHostWith(t, systemSSH)
	stolen := newPerson(t, "eve", time.Hour)
	other := newPerson(t, "eve", time.Hour)
	h.startJob(h.login(stolen, systemSSH), "stolen")
	h.startJob(h.login(other, systemSSH), "other")

	kill(t, stolen.session.ID.String())
	h.mustBeGone("stolen")
	h.awaitReview()
	h.mustRun("other")

	t.Cleanup(func() { _, _ = run("curfew", "unlock", "--subject", "eve") }) // the lock may have failed
	must(t, "curfew", "lock", "--subject", "eve", "--reason", "test")
	h.mustBeGone("other")
}

// PAM's closing programs unmount homes and release tickets. A kill neither ends them nor waits for them.
func TestProcessesThatClosePAMFinish(t *testing.T) {
	h := newHostWith(t, systemSSH)
	const hook = "/usr/local/bin/close-slowly"
	writeFile(t, hook, `#!/bin/sh
export PATH=/usr/local/bin:/usr/bin
[ -e `+jobDir+`/login-$PPID ] || exit 0
job closing sh -c 'await release && touch `+jobDir+`/closed'
`, 0o755)

	const pamFile = "/etc/pam.d/sshd"
	t.Cleanup(func() { must(t, "sed", "-i", "/close-slowly/d", pamFile) })
	must(t, "sed", "-i", "$a session optional pam_exec.so type=close_session "+hook, pamFile)

	l := h.login(newPerson(t, "pam", time.Hour), systemSSH)
	h.create("login-" + l.run("ps -o ppid= -p $PPID")) // root's part of sshd
	h.startJob(l, "pam")

	kill(t, "--subject", "pam")
	h.mustBeGone("pam")
	h.awaitJobs("closing")
	h.awaitReview()

	h.create("release")
	h.awaitFile("closed")
}
