// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// secret is an argument of jobs. No output and no record may have it.
const secret = "s3cr3t-argument"

const secretJob = "perl -e 'sleep 3000' " + secret

// awaitRecord waits for a record with this action about a person, and returns the first.
func awaitRecord(t *testing.T, action, subject string) (record api.AuditRecord) {
	t.Helper()
	eventually(t, "a record with the action "+action, func() error {
		trail := ask[api.AuditResult](t, "audit", "--action", action, "--subject", subject)
		if len(trail.Records) == 0 {
			return errors.New("the audit trail has none")
		}

		record = trail.Records[0]
		return nil
	})
	return record
}

func mustKeepSecret(t *testing.T) {
	t.Helper()
	for _, text := range []string{must(t, "curfew", "audit", "-o", "json"), must(t, "curfew", "events"), journal()} {
		if strings.Contains(text, secret) {
			t.Errorf("an argument is in:\n%s", text)
		}
	}
}

func TestProcessesAreListedWithoutArguments(t *testing.T) {
	h := newHostWith(t, systemSSH)
	lea := newPerson(t, "lea", time.Hour)
	h.login(lea, systemSSH).run("away job perl " + secretJob + "\nsudo away job root")
	h.awaitJobs("perl", "root")
	h.startJob(h.login(newPerson(t, "max", time.Hour), systemSSH), "max")
	h.startJob(h.directLogin(systemSSH), "direct")

	mustDescribe := func(what string, list []api.Process, outcome string) {
		t.Helper()
		var got []string
		for _, name := range []string{"perl", "root"} {
			p := h.mustList(list, name)
			got = append(got, p.Program, p.UnixUser)

			isRecent := p.Started.After(lea.session.Created) && p.Started.Before(time.Now())
			if p.Session != lea.session.ID || p.Service != systemSSH.name || p.Outcome != outcome || !isRecent {
				t.Errorf("%s has %+v", what, p)
			}
		}
		if len(list) != 2 || !slices.Equal(got, []string{"perl", account, "sleep", "root"}) {
			t.Errorf("%s has %+v", what, list)
		}
	}

	if all := ask[api.ProcessList](t, "processes"); all.Total != 3 {
		t.Errorf("the list of all people has %+v", all)
	}
	mustDescribe("the list", ask[api.ProcessList](t, "processes", "--subject", "lea").Processes, "")
	mustDescribe("a dry run", kill(t, "--subject", "lea", "--dry-run").ProcessList, api.OutcomeMatched)
	mustDescribe("a local dry run", kill(t, "--subject", "lea", "--dry-run", "--local").ProcessList, api.OutcomeMatched)

	h.awaitReview()
	h.mustRun("perl", "root")

	for _, command := range []string{"processes", "kill --dry-run", "kill --verbose"} {
		text := must(t, "curfew", append(strings.Fields(command), "--subject", "lea")...)
		t.Logf("curfew %s\n%s", command, text)
		if !strings.Contains(text, "perl") || !strings.Contains(text, account) || strings.Contains(text, secret) {
			t.Errorf("curfew %s must name the program and the Unix user, and no argument", command)
		}
	}
	h.mustBeGone("perl", "root")
	h.mustRun("max", "direct")

	for _, action := range []string{api.AuditKill, api.AuditProcesses} {
		record := awaitRecord(t, action, "lea")
		if record.Processes == nil {
			t.Fatalf("the record has no processes: %+v", record)
		}
		mustDescribe("the record "+action, record.Processes.List, api.OutcomeEnded)
	}
	mustKeepSecret(t)
}

func TestProcessesThatRootKeepsStay(t *testing.T) {
	h := newHostWith(t, systemSSH)
	l := h.login(newPerson(t, "kim", time.Hour), systemSSH)
	if out, err := l.try("curfew keep away job without-root"); err == nil {
		t.Errorf("keep works without root: %s", out)
	}
	l.run("sudo curfew keep setsid -f job kept " + secretJob + " >/dev/null 2>&1\nsudo away job not-kept")
	h.awaitJobs("kept", "not-kept")

	kill(t, "--subject", "kim")
	h.mustBeGone("not-kept")
	h.mustRun("kept")

	if record := awaitRecord(t, api.AuditKeep, "kim"); !strings.Contains(fmt.Sprintf("%+v", record), "setsid") {
		t.Errorf("the record does not name the program: %+v", record)
	}
	mustKeepSecret(t)
}

func TestProcessesOfAnAgentStartedByHandStay(t *testing.T) {
	h := newHostWith(t, systemSSH)
	startUpstream(t)
	byHand := otherAgent{"by-hand", 3}
	path := byHand.configure(t, "")

	l := h.login(newPerson(t, "hal", time.Hour), systemSSH)
	l.run("sudo away job agent curfew agent --config " + path)
	h.awaitJobs("agent")
	t.Cleanup(func() {
		_ = syscall.Kill(h.pid("agent"), syscall.SIGTERM) // then it removes its pins; the kill may have ended it
		h.awaitGone("agent")
	})
	h.startJob(l, "hal")

	eventually(t, "the agent", func() error {
		_, err := run("curfew", byHand.socket(), "sessions", "list")
		return err
	})
	stream := byHand.connect(t, newPerson(t, "bystander", time.Hour, byHand.socket()))

	kill(t, "--subject", "hal")
	h.mustBeGone("hal")
	h.mustRun("agent")
	if err := probe.Echo(stream); err != nil {
		t.Errorf("the agent's proxy process has ended: %v", err)
	}
}

// With the agent stopped, the marks alone must do.
func TestProcessesEndLocallyWithTheAgentStopped(t *testing.T) {
	h := newHostWith(t, systemSSH)
	h.startJob(h.login(newPerson(t, "ida", time.Hour), systemSSH), "ida")
	h.startJob(h.login(newPerson(t, "joe", time.Hour), systemSSH), "joe")

	t.Cleanup(func() { must(t, "systemctl", "start", "curfew") })
	must(t, "systemctl", "stop", "curfew")
	out, _ := run("curfew", "kill", "--local", "--subject", "ida") // it fails, because it ends no session
	t.Log(out)

	h.mustBeGone("ida")
	h.mustRun("joe")
}

func TestProcessesInDoctor(t *testing.T) {
	startUpstream(t)
	newHostWith(t, systemSSH)
	out := must(t, "curfew", "doctor")
	for _, finding := range []string{"tagged, found, and killed", "sshd on this host accepts the connections"} {
		if !strings.Contains(out, finding) {
			t.Errorf("doctor does not say %q:\n%s", finding, out)
		}
	}

	// This process is no sshd, so the kernel would mark nothing behind it.
	notSSHD := sshService{"not-sshd", 10026, 26, "end-on-kill"}
	serveGreeting(t, notSSHD.sshdPort)
	useServices(t, notSSHD)
	out, _ = run("curfew", "doctor") // the exit code is about the host, and not about one service
	if !strings.Contains(out, "set upstream to the port of OpenSSH's sshd") {
		t.Errorf("doctor accepts an upstream that is no sshd:\n%s", out)
	}
}

// serveGreeting greets each client as an SSH server does, until the test ends.
func serveGreeting(t *testing.T, port int) {
	t.Helper()
	l := kit.Must(net.Listen("tcp", loopback(port)))(t)

	peers.Serve(t, l, func(conn net.Conn) {
		_, _ = io.WriteString(conn, "SSH-2.0-other\r\n") // doctor reports a missing greeting
		peers.Echo(conn)
	})
}
