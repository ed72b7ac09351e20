// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestKillEndsOnlyThatUsersProcesses(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	web := m.addHost("web5", sshd)
	other := m.addHost("web6", sshd)

	login := web.logIn(m.alice)
	if again := web.logIn(m.alice); again != login {
		t.Error("a session's connections don't share a login")
	}
	var jobs []int
	for range 300 { // more than fit into a message
		jobs = append(jobs, web.kernel.Start(login, "make", fakemarks.IgnoresTERM))
	}
	elsewhere := other.job("alice")
	colleague := web.job("bob")

	for _, l := range kit.Must(web.kernel.Logins())(t) {
		if !regexp.MustCompile(`^[0-9a-f]{32}$`).Match(l.Owner) {
			t.Errorf("the host has learned %q", l.Owner)
		}
	}
	list := harness.Decode[api.ProcessList](t, m.MustCurfew(t, "processes", "--subject", "bob", "-o", "json"))
	if list.Total != 1 || list.Processes[0].PID != colleague || list.Processes[0].Host() != "web5" {
		t.Errorf("bob's processes are %+v", list)
	}
	if out := m.MustCurfew(t, "kill", "--subject", "alice", "--dry-run"); !strings.Contains(out.Stdout, "301 processes") ||
		!strings.Contains(out.Stdout, " on web5: ") || !other.kernel.Runs(elsewhere) {
		t.Errorf("the dry run: %+v", out)
	}

	m.wantKilled("alice", 301)
	if slices.ContainsFunc(jobs, web.kernel.Runs) || other.kernel.Runs(elsewhere) || !web.kernel.Runs(colleague) {
		t.Error("the kill has ended the wrong processes")
	}
	m.WaitOutput(t, "300 ended", "audit", "--subject", "alice", "--action", "processes")
	m.wantKilled("alice", 0)
}

func TestKillWhileTheConnectorIsCutOff(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	web := m.addHost("web5", sshd)
	job := web.job("bob")

	wantFailure := func(when string) {
		res, out := m.killInVain("bob")
		if out.Code != 3 || !res.Verdict.Has(api.ProblemProcessLeft) || !strings.Contains(res.Verdict.String(), "web5") {
			t.Errorf("%s: %+v", when, out)
		}
	}
	harness.Signal(t, web.PID(), syscall.SIGSTOP)
	wantFailure("silent")
	m.wantKilled("alice", 0)

	stop(t, web.Connector)
	m.Kill(t)
	m.Run(t)
	wantFailure("after a crash of the node")

	web.Start(t)
	web.waitEnded(job)
	m.WaitOutput(t, "1 ended", "audit", "--subject", "bob", "--action", "processes")
	m.wantKilled("bob", 0)
}

func TestRestartsOnTheHost(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	web := m.addHost("web5", sshd)
	web.kernel.Start(web.logIn(m.alice), "before", fakemarks.Obeys)
	web.job("bob")

	restart := func() {
		stop(t, web.Connector)
		web.stopRoot()
		web.startRoot(sshd)
		web.Start(t)
		harness.Eventually(t, "the connector", func() error { return m.try("ssh.web5") })
	}
	restart()
	web.kernel.Start(web.logIn(m.alice), "after", fakemarks.Obeys)
	m.wantKilled("alice", 2)

	_, m.alice = m.CreateSession(t, "carl", time.Hour)
	web.kernel = fakemarks.New() // a reboot
	restart()
	m.wantKilled("bob", 0)
}

// A standby knows no label, which must not look like success.
func TestKillAsksTheSameHostUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	web := m.addHost("web5", sshd)
	web.job("bob")
	m.addHost("web5", sshd).waitConnected()
	stop(t, web.Connector)

	if _, out := m.killInVain("bob"); out.Code != 3 {
		t.Errorf("with a standby: %+v", out)
	}

	m.MustCurfew(t, "cluster", "remove", "--connector", "web5")
	m.addHost("web5", sshd)
	res, out := m.kill("bob")
	if out.Code != 0 || !res.Verdict.Has(api.ProblemProcessesUnseen) || !strings.Contains(res.AllProcesses().UnseenOn, "web5") {
		t.Errorf("after the host was replaced: %+v", out)
	}
	m.wantKilled("alice", 0)
}

func (h *sshHost) waitConnected() { harness.WaitText(h.m.t, "connected", h.Output) }

func TestKillSaysWhatIsNotTracked(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	web := m.addHost("web5", sshd)
	strict := m.addHost("web6", sshd, "--processes")
	web.job("bob")
	web.job("carl")

	m.connect("plain", allowing(sshd))
	m.open("ssh.plain")
	if res, out := m.kill("alice"); out.Code != 0 || !slices.Equal(res.Untracked, []string{"ssh"}) {
		t.Errorf("after a login on an untracked host: %+v", out)
	}
	m.wantKilled("bob", 1)

	web.stopRoot()
	strict.stopRoot()
	_, m.alice = m.CreateSession(t, "dora", time.Hour)
	m.open("ssh.web5")
	if !m.refuses("ssh.web6") {
		t.Error("--processes has allowed an untracked login")
	}
	if res, out := m.kill("dora"); out.Code != 0 || len(res.Survivors.Unmarked)+len(res.Untracked) == 0 {
		t.Errorf("after a login without the root process: %+v", out)
	}
	if out := m.Curfew(t, "processes"); !strings.Contains(out.Stderr, "no response from web5") {
		t.Errorf("the list without the root process: %+v", out)
	}
	if _, out := m.kill("carl"); out.Code != 3 || !strings.Contains(out.Stdout, "curfew-connector-processes isn't running") {
		t.Errorf("without the root process: %+v", out)
	}

	m.Reconfigure(t, "protocol: ssh", "protocol: ssh, processes: never")
	if res, out := m.kill("carl"); out.Code != 0 || !slices.Equal(res.Untracked, []string{"ssh"}) {
		t.Errorf("with processes: never: %+v", out)
	}
}

func TestUntrackedLoginIsNamedAfterItsHostBeginsToTrack(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	plain := m.connect("web5", allowing(sshd))
	m.open("ssh.web5").Close()
	stop(t, plain)
	m.CreateSession(t, "bob", time.Hour)

	m.addHost("web5", sshd)
	m.MustCurfew(t, "upgrade")
	if res, out := m.kill("alice"); out.Code != 0 || !slices.Equal(res.Untracked, []string{"ssh"}) {
		t.Errorf("%+v", out)
	}
	m.wantKilled("bob", 0)
}

func TestEndWithSessionBehindAConnector(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t, "processes: end-with-session")
	web := m.addHost("web5", sshd)
	user, expire := m.signInToExpire("bob")
	job := web.kernel.Start(web.logIn(user), "tmux", fakemarks.Obeys)

	deadline := expire()
	web.waitEnded(job)
	if signals := web.kernel.Signals(job); signals[0] != syscall.SIGTERM || time.Until(deadline) > time.Second {
		t.Errorf("the job got %v, %v before the deadline", signals, time.Until(deadline))
	}
}

func TestAnotherNodeKillsThemOrWarns(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	second := m.add()
	web := m.addHost("web5", sshd)
	web.job("bob")
	m.MustCurfew(t, "upgrade")
	second.WaitOutput(t, "tmux", "processes", "--subject", "bob")
	second.wantKilled("bob", 1)

	second.WaitConnector(t, "web5")
	web.m = second
	web.job("dora")
	m.WaitOutput(t, "tmux", "processes", "--subject", "dora")
	second.Stop(t)
	m.WaitOutput(t, "no response from "+second.Name, "processes")

	if out := m.Curfew(t, "cluster", "remove", second.Name); !strings.Contains(out.Stdout+out.Stderr, "kill --local --all") {
		t.Errorf("the removal of the node: %+v", out)
	}
	if res, out := m.kill("dora"); !slices.Equal(res.Untracked, []string{"ssh"}) {
		t.Errorf("after the removal: %+v", out)
	}
}

// A stolen connector can lie about its own host. That must neither hide other hosts nor reach a terminal as it is.
func TestForgedAnswersStayWithinLimits(t *testing.T) {
	t.Parallel()
	m, sshd := newSSHSite(t)
	second := m.add()
	robbed := m.addHost("web5", sshd)
	honest := m.addHost("web6", sshd)
	robbed.job("bob")
	honest.job("bob")
	stop(t, robbed.Connector)

	forged := hostlogins.State{Found: true, Lost: -5, Spared: -1, Error: strings.Repeat("\x1b[2J", 300),
		UnixUsers: map[uint32]string{7: "\x1b[31mroot\n"},
		Left:      hostlogins.Processes{Count: -1, First: []hostlogins.Process{{UID: 7, Age: -1 << 63, Program: "a\x1b[2Jb"}}}}
	for range 32 { // the node asks again and again
		harness.Eventually(t, "the thief's connection", func() error { return m.answerLogins(robbed, forged) })
	}

	res, out := second.kill("bob")
	all := res.AllProcesses()
	text := string(kit.Must(json.Marshal(res))(t))
	if out.Code != 3 || all.Ended != 1 || all.Left+all.Lost+all.Spared != 0 || len(all.Error) > 300 ||
		!strings.Contains(all.Error, "[2J") || strings.Contains(text, `\u001b`) {
		t.Errorf("%+v", out)
	}
}

// answerLogins opens a spare with a host's key, which gives one answer about all logins.
func (m *member) answerLogins(robbed *sshHost, answer hostlogins.State) error {
	conn, w := m.greet(keyOf(m.t, robbed.Connector), dialout.Hello{Spare: true, Process: "thief", Tracks: new(true)})
	if w.Error != "" {
		return errors.New(w.Error)
	}

	go func() {
		var r dialout.Request
		for dialout.Receive(conn, dialout.MaxFromMember, &r) == nil && r.Action != dialout.ActionLogins {
			if r.Action == dialout.ActionProbe {
				_, _ = conn.Write([]byte{0})
			}
		}

		_ = dialout.Send(conn, dialout.Answer{Tracked: true})
		for range r.Logins {
			_ = dialout.Send(conn, answer)
		}
	}()
	return nil
}
