// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

// vm.sh --bench runs these benchmarks. The guest's clock then counts instructions, so other work on the machine does not
// change the ratios. Each benchmark makes its own rounds, and reports the median.

var rounds = flag.Int("rounds", 3, "the number of rounds in each benchmark")

// ratios has one value for each round.
type ratios []float64

func (r ratios) report(b *testing.B, name string) {
	sorted := slices.Sorted(slices.Values(r))
	median := sorted[len(sorted)/2]

	b.Logf("%s: median %.4f, from %.4f to %.4f", name, median, sorted[0], sorted[len(sorted)-1])
	b.ReportMetric(median, name)
	b.ReportMetric(0, "ns/op")
}

// steps say what a child does, in Perl. They do as little as they can, so the programs in the kernel weigh most.
var steps = []struct{ name, child string }{
	{"fork", fmt.Sprintf("syscall %d, 0", unix.SYS_EXIT_GROUP)},
	{"fork+exec", `exec "/bin/true"`},
}

// stepsScript prints the median time of 101 steps in nanoseconds, which leaves out the guest's other work. Random
// addresses would change the size of the page tables, and with it each fork, by more than the programs cost.
const stepsScript = `setarch -R perl -e '
	sub now { syscall %d, %d, my $time = "x" x 16; my ($s, $ns) = unpack "qq", $time; $s * 1000000000 + $ns }
	for (0 .. 100) { my $began = now; fork or %s; wait; push @times, now() - $began }
	print +(sort { $a <=> $b } @times)[50]'`

// timeSteps returns the time of one step in a login.
func timeSteps(l login, child string) time.Duration {
	l.t.Helper()
	out := l.run(fmt.Sprintf(stepsScript, unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, child))

	median := kit.Must(strconv.ParseInt(out, 10, 64))(l.t)
	return time.Duration(median)
}

// timeLogins returns the time of each step, in a direct login and in one through the agent.
func (h *host) timeLogins(p person, s sshService) map[string]time.Duration {
	times := map[string]time.Duration{}
	for kind, l := range map[string]login{"unmarked": h.directLogin(s), "marked": h.login(p, s)} {
		for _, step := range steps {
			times[kind+"-"+step.name] = timeSteps(l, step.child)
		}
		l.Close()
	}
	return times
}

// BenchmarkForkAndExec compares the same logins with and without the setting.
func BenchmarkForkAndExec(b *testing.B) {
	useNewAgent(b, "")
	h := newHost(b)
	startBareSSHD(b)
	p := newPerson(b, "builder", 12*time.Hour)

	untracked := bareSSH
	untracked.processes = ""
	results := map[string]ratios{}
	for round := range *rounds {
		useServices(b, untracked)
		awaitNoTracing(b)
		without := h.timeLogins(p, untracked)

		useServices(b, bareSSH)
		with := h.timeLogins(p, bareSSH)

		for name := range with {
			results[name] = append(results[name], float64(with[name])/float64(without[name]))
		}
		if round == 0 {
			b.Log("without the programs:", without)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(results)) {
		results[name].report(b, name)
	}
}

const processesToEnd = 1000

// timeEnd starts processes in a login, and returns the time from the call of end until all have exited.
func (h *host) timeEnd(subject string, end func(pids []string)) time.Duration {
	l := h.login(newPerson(h.t, subject, time.Hour), bareSSH)
	script := fmt.Sprintf(`for i in $(seq %d); do LC_ALL=C sleep 3000 >/dev/null 2>&1 & echo $!; done`, processesToEnd)
	pids := strings.Fields(l.run(script))
	l.Close()

	var exits []unix.PollFd
	for _, text := range pids {
		pid := kit.Must(strconv.Atoi(text))(h.t)
		eventually(h.t, "a sleeping process", func() error { return isAsleep(pid) })

		fd := kit.Must(unix.PidfdOpen(pid, 0))(h.t)
		defer unix.Close(fd)
		exits = append(exits, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}

	began := time.Now()
	end(pids)
	for i := range exits {
		ready, err := unix.Poll(exits[i:i+1], int(time.Minute.Milliseconds()))
		for errors.Is(err, unix.EINTR) {
			ready, err = unix.Poll(exits[i:i+1], int(time.Minute.Milliseconds()))
		}
		if ready != 1 {
			h.t.Fatalf("process %s has not exited: %v", pids[i], err)
		}
	}
	took := time.Since(began)

	for _, text := range pids { // so the next round does not pay for these zombies
		pid, _ := strconv.Atoi(text)
		eventually(h.t, "systemd to collect a process", func() error { return gone(pid) })
	}
	return took
}

func isAsleep(pid int) error {
	if state := stateOf(pid); state != "S" {
		return fmt.Errorf("process %d is in state %q", pid, state)
	}
	return nil
}

// BenchmarkEndProcesses compares two commands, from their start until they have returned and all processes have exited.
func BenchmarkEndProcesses(b *testing.B) {
	useNewAgent(b, bareSSH.yaml())
	h := newHost(b)
	startBareSSHD(b)

	var results ratios
	for round := range *rounds {
		byList := h.timeEnd("listed", func(pids []string) { must(b, "kill", append([]string{"-9"}, pids...)...) })

		var result api.KillResult
		byOrder := h.timeEnd("killed", func([]string) { result = kill(b, "--subject", "killed") })
		if result.Processes.Ended != processesToEnd {
			b.Fatalf("the kill counts %+v", result.Processes)
		}

		results = append(results, float64(byOrder)/float64(byList))
		b.Logf("round %d: kill -9: %v; curfew kill: %v", round+1, byList, byOrder)
	}
	results.report(b, "curfew/kill-9")
}
