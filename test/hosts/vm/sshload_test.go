// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A login takes about half a second in emulation, so 10,000 take well over an hour.
var loginCount = flag.Int("logins", 300, "the number of SSH logins in TestProcessesOfManyLogins")

const (
	loginsPerPerson = 100
	loginsAtOnce    = 4
)

// startBareSSHD starts the sshd of bareSSH. Without PAM, its logins are the cheapest.
func startBareSSHD(t testing.TB) {
	t.Helper()
	startUnit(t, "bare-sshd", "/usr/sbin/sshd", "-D", "-p", strconv.Itoa(bareSSH.sshdPort),
		"-h", "/etc/ssh/ssh_host_ecdsa_key", "-oUsePAM=no", "-oPidFile=none", "-oLogLevel=ERROR")
	dial(t, bareSSH.sshdPort).Close()
}

// leaveProcess logs in, starts a process in the background, and logs out. It is safe for concurrent use.
func (h *host) leaveProcess(config *tls.Config) (pid int, err error) {
	conn, err := tls.Dial("tcp", loopback(bareSSH.port), config)
	if err != nil {
		return 0, err
	}
	client, err := h.handshake(conn, account)
	if err != nil {
		return 0, err
	}
	defer client.Close()

	out, err := login{Client: client}.try("sleep 3000 >/dev/null 2>&1 & echo $!")
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	return strconv.Atoi(out)
}

// flood begins the logins of one person. The returned function waits for them, and returns the processes that they left.
func (h *host) flood(name string, count int, leaveProcess func(*tls.Config) (int, error)) (wait func() []int) {
	config := newPerson(h.t, name, time.Hour).TLS(h.t, bareSSH.name)
	pids := make([]int, count)

	var workers errgroup.Group
	for first := range loginsAtOnce {
		workers.Go(func() (err error) {
			for i := first; i < count && err == nil; i += loginsAtOnce {
				pids[i], err = leaveProcess(config)
			}
			return err
		})
	}
	h.t.Cleanup(func() { _ = workers.Wait() }) // stopping the unit of sshd ends the processes

	return func() []int {
		if err := workers.Wait(); err != nil {
			h.t.Fatalf("a login of %s: %v\n%s", name, err, journal())
		}
		return pids
	}
}

func TestProcessesOfManyLogins(t *testing.T) {
	h := newHostWith(t, bareSSH)
	startBareSSHD(t)
	h.startJob(h.login(newPerson(t, "early", time.Hour), bareSSH), "before-upgrade")
	h.startJob(h.directLogin(bareSSH), "direct")

	h.floodAndKill(t, *loginCount, loginsPerPerson, h.leaveProcess)

	h.mustRun("before-upgrade")
	kill(t, "--subject", "early")
	h.mustBeGone("before-upgrade")
	h.mustRun("direct")

	must(t, "kill", strconv.Itoa(h.pid("direct"))) // the records stay while their Unix user has unmarked processes
	awaitNoRecords(t)
}

// standIn takes sshd's name and place, without its cryptography. For each connection it reads a line, starts a process,
// and answers with the PID.
const standIn = `use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => shift, Listen => 100, ReuseAddr => 1) or die $!;
$0 = "sshd";
$SIG{CHLD} = $SIG{PIPE} = "IGNORE";
fork;
while (my $client = $server->accept) {
	readline $client or next;
	pipe my $started, my $closed_by_exec;
	my $pid = fork // die $!;
	exec "/bin/sleep", 3000 if !$pid;
	close $closed_by_exec;
	readline $started;
	print $client "$pid\n";
}`

func leaveProcessAtStandIn(config *tls.Config) (pid int, err error) {
	conn, err := tls.Dial("tcp", loopback(bareSSH.port), config)
	if err != nil {
		return 0, err
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(harness.Timeout)) // fails on a closed connection only
	if _, err := fmt.Fprintln(conn, "SSH-2.0-test"); err != nil {
		return 0, err
	}
	_, err = fmt.Fscanln(conn, &pid)
	return pid, err
}

// The agent and the kernel do the same for these logins as for real ones.
func TestProcessesOfTenThousandLoginsAtAStandIn(t *testing.T) {
	h := newHostWith(t, bareSSH)
	const script = "/run/stand-in.pl"
	writeFile(t, script, standIn, 0o644)
	startUnit(t, "stand-in", "/usr/bin/perl", script, loopback(bareSSH.sshdPort))
	dial(t, bareSSH.sshdPort).Close()

	h.floodAndKill(t, 10_000, 500, leaveProcessAtStandIn)
	awaitNoRecords(t)
}

// floodAndKill makes logins that each leave a process. A kill must end all of these: so no mark is lost. The agent is
// upgraded during the first logins.
func (h *host) floodAndKill(t *testing.T, logins, perPerson int, leaveProcess func(*tls.Config) (int, error)) {
	startUpstream(t)

	began := time.Now()
	var slowestCut time.Duration
	for done := 0; done < logins; done += perPerson {
		name := fmt.Sprint("many-", done)
		stream := connect(t, signIn(t, "streaming", time.Hour))
		wait := h.flood(name, min(perPerson, logins-done), leaveProcess)

		slowestCut = max(slowestCut, kill(t, "--subject", "streaming").Took.Duration())
		probe.MustEnd(t, stream)
		if done == 0 {
			upgrade(t)
		}

		pids := wait()
		mustAllRun(t, pids)
		result := kill(t, "--subject", name)
		for _, pid := range pids {
			if isRunning(pid) {
				t.Fatalf("process %d of %s still runs after a kill with the counts %+v", pid, name, result.Processes)
			}
		}
	}
	t.Logf("%d logins in %v; the slowest kill of a stream beside them took %v",
		logins, time.Since(began).Round(time.Second), slowestCut)
}

func mustAllRun(t testing.TB, pids []int) {
	t.Helper()
	for _, pid := range pids {
		if !isRunning(pid) {
			t.Fatalf("process %d has ended before its kill\n%s", pid, journal())
		}
	}
}

// upgrade replaces both processes of the agent, and with them the programs in the kernel.
func upgrade(t *testing.T) {
	t.Helper()
	before := pinnedProgram(t, "on_fork")
	t.Log(must(t, "curfew", "upgrade"))
	eventually(t, "the new programs", func() error {
		if pinnedProgram(t, "on_fork") == before {
			return errors.New("the old ones are still attached")
		}
		return nil
	})
}

// The loops end by themselves after two minutes, or with the test. Each of their processes inherits a lock on a file.
var forkLoops = map[string]string{
	"bomb":   `$SIG{CHLD} = "IGNORE"; while (goes_on()) { exit if fork and rand() < 0.3 }`,
	"hopper": `while (goes_on()) { exit if fork; POSIX::setsid() }`,
}

const forkLoopFrame = `
away flock %[1]s/%[2]s.lock prlimit --nproc=100 perl -MPOSIX -e '
	sub goes_on { open my $file, ">", "%[1]s/%[2]s-runs" if ++$rounds == 50; time < $^T + 120 and -d "%[1]s" }
	%[3]s'
`

// isLocked reports whether any process of a loop is left.
func isLocked(t *testing.T, loop string) bool {
	t.Helper()
	file := kit.Must(os.Open(jobDir + "/" + loop + ".lock"))(t)
	defer file.Close()

	return errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

func TestProcessesThatForkWithoutPause(t *testing.T) {
	startUpstream(t)
	for loop, program := range forkLoops {
		t.Run(loop, func(t *testing.T) {
			h := newHostWith(t, systemSSH)
			stream := connect(t, signIn(t, "streaming", time.Hour))
			h.login(newPerson(t, loop, time.Hour), systemSSH).run(fmt.Sprintf(forkLoopFrame, jobDir, loop, program))
			h.awaitFile(loop + "-runs")
			if !isLocked(t, loop) {
				t.Fatal("the loop has ended by itself")
			}

			var result api.KillResult
			var killErr error
			var killing sync.WaitGroup
			defer killing.Wait()
			killing.Go(func() { result, killErr = tryAsk[api.KillResult]("kill", "--subject", loop) })

			cut := kill(t, "--subject", "streaming")
			probe.MustEnd(t, stream)
			killing.Wait()

			if killErr != nil || isLocked(t, loop) {
				t.Fatalf("the loop has outlived the kill: %v, %+v\n%s", killErr, result.Processes, journal())
			}
			t.Logf("%d processes ended in %v, and another user's stream in %v",
				result.Processes.Ended, result.Took.Duration(), cut.Took.Duration())
		})
	}
}
