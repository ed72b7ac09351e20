// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// fixture has the agent between two hosts, and records its packets and sessions.
type fixture struct {
	t        testing.TB
	client   *network.Host
	host     *network.Host // the agent's host
	upstream *server
	agent    *harness.Agent
	capture  *capture
	watch    *watch
	rounds   uint64 // number of rounds so far
}

// allow lets a session name its own end, as the name of its user.
const allow = `identity.name == "" || session.method == "control" && now < timestamp(identity.name)`

func newFixture(t testing.TB) *fixture {
	t.Helper()
	f := &fixture{t: t, upstream: &server{waiting: map[uint64]chan *net.TCPConn{}}}
	var far *network.Host
	f.client, f.host, far = threeHosts(t)
	var services strings.Builder
	for _, family := range families {
		to := net.JoinHostPort(upstreamAddr[family], "9000")
		go f.upstream.serve(listen(t, far, to))
		fmt.Fprintf(&services, "  - {name: v%d, upstream: %q, allow: %q, listen: [%q], plain_listen: [%q]}\n", family, to, allow,
			class{transport: overTLS, family: family}.address(), class{transport: spliced, family: family}.address())
	}
	f.agent = harness.Start(t, harness.Config{Services: services.String(), Extra: "bind_address: {enabled: true}", Host: f.host})
	f.capture = startCapture(t, f.host)
	f.watch = startWatch(t, f.agent.Name)
	return f
}

// batch has rounds with some endings, for every transport and address family. The agent is in one state.
type batch struct {
	*fixture
	state    state
	endings  []ending
	rand     *rand.Rand
	rounds   []*round
	entering session.Instant // just before the signals that stop or kill the agent
	at       session.Instant // the agent is in its state from then on
	leaving  session.Instant // just before the signals that let the agent continue
	proxy    int             // ID of the proxy process
	early    bool            // the proxy process continues while the enforcer still removes ended sessions
	probes   sync.WaitGroup
	gate     bpf.GateStats // statistics before the batch
}

const (
	// fillBuffers is how long traffic flows at least, before the agent enters its state.
	fillBuffers = 500 * time.Millisecond
	// leadTime is the least time from the creation of a session to its end. Only its own connection is made in that time.
	leadTime = 4 * time.Second
)

// run returns the results of a batch and the number of packets that the gate dropped during it.
func (f *fixture) run(s state, seed uint64, with ...ending) ([]result, uint64) {
	f.t.Helper()
	b := &batch{fixture: f, state: s, endings: with, rand: rand.New(rand.NewPCG(seed, 0)), gate: f.gateStats()}
	b.early = s == stopped && b.rand.IntN(3) == 0
	b.begin()
	b.enter()
	b.kills()
	b.wait()
	b.leave()
	results := b.check()
	return results, dropsOf(f.gateStats()) - dropsOf(b.gate)
}

func dropsOf(s bpf.GateStats) uint64 {
	return s.NoSession + s.SessionOver + s.ConnectionOver + s.Unparsed
}

func (b *batch) begin() {
	b.t.Helper()
	for _, e := range b.endings {
		for _, tr := range transports {
			for _, family := range families {
				n := b.fixture.rounds
				b.fixture.rounds++
				b.rounds = append(b.rounds, &round{class: class{b.state, e, tr, family}, number: n, from: clientAddr(family, int(n))})
			}
		}
	}
	b.rand.Shuffle(len(b.rounds), func(i, j int) { b.rounds[i], b.rounds[j] = b.rounds[j], b.rounds[i] })
	b.proxy = b.agent.ProxyPID(b.t)

	var toKill, timed []*round
	for _, r := range b.rounds {
		r.rand = rand.New(rand.NewPCG(b.rand.Uint64(), 0))
		if r.ending == explicit {
			toKill = append(toKill, r)
		} else {
			timed = append(timed, r)
		}
	}
	b.sideBySide(toKill, func(r *round) error { return r.open(b.fixture, time.Hour, 0) })

	// A session gets its deadline when it is created. So these come last, and none waits for another or for traffic.
	b.at = now().Add(fillBuffers)
	if len(timed) > 0 {
		b.at = now().Add(leadTime + fillBuffers)
	}
	for _, r := range b.rounds {
		r.plan(b.at)
	}
	b.sideBySide(timed, func(r *round) error { return r.open(b.fixture, r.ttl(), r.idleTimeout) })

	for _, r := range b.rounds {
		r.traffic(r.rand, b.at, r.idleTimeout)
		r.client.start()
		r.upstream.start()
	}
}

// sideBySide takes a step for all rounds at once, and ends the test if one fails.
func (b *batch) sideBySide(rounds []*round, step func(*round) error) {
	b.t.Helper()

	var steps errgroup.Group
	for _, r := range rounds {
		steps.Go(func() error {
			if err := step(r); err != nil {
				return fmt.Errorf("round %d (%v): %w", r.number, r.class, err)
			}
			return nil
		})
	}
	kit.Check(b.t, steps.Wait())
}

// enter changes the state of the agent.
func (b *batch) enter() {
	b.t.Helper()
	time.Sleep(b.at.Sub(now()))
	b.entering = now()
	switch b.state {
	case stopped:
		stop(b.t, b.proxy)
	case frozen:
		for _, pid := range b.shuffled(b.proxy, b.agent.EnforcerPID()) {
			stop(b.t, pid)
		}
	case killed:
		harness.Signal(b.t, b.proxy, syscall.SIGKILL)
	}
	b.at = now()
}

func (b *batch) shuffled(pids ...int) []int {
	b.rand.Shuffle(len(pids), func(i, j int) { pids[i], pids[j] = pids[j], pids[i] })
	return pids
}

// stop stops a process and waits until all its threads have stopped.
func stop(t testing.TB, pid int) {
	t.Helper()
	harness.Signal(t, pid, syscall.SIGSTOP)
	eventually(t, "the process to stop", func() error {
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		for _, task := range tasks {
			stat, readErr := os.ReadFile(task)
			if readErr != nil {
				continue // the thread has ended
			}
			_, after, _ := strings.Cut(string(stat), ") ")
			if !strings.HasPrefix(after, "T") {
				return fmt.Errorf("%s: %.1s", task, after)
			}
		}
		return err
	})
}

// kills kills sessions at their planned times.
func (b *batch) kills() {
	b.t.Helper()
	var todo []*round
	for _, r := range b.rounds {
		if r.ending == explicit {
			todo = append(todo, r)
		}
	}
	slices.SortFunc(todo, func(x, y *round) int { return int(x.due - y.due) })
	for _, r := range todo {
		time.Sleep(r.due.Sub(now()))
		b.kill(r)
	}
}

func (b *batch) kill(r *round) {
	b.t.Helper()
	local := b.state == stopped || b.state == frozen || b.state == killed && b.rand.IntN(2) == 0
	var k api.KillResult
	if !local {
		if b.state == killed {
			b.agent.WaitReady(b.t)
		}
		r.since = now()
		var err error
		if k, err = b.agent.Control.Kill(b.t.Context(), api.KillRequest{Session: r.id.String()}); err != nil {
			b.t.Fatalf("kill round %d (%v): %v", r.number, r.class, err)
		}
	} else {
		r.since = now()
		var res harness.Result
		k, res = b.agent.KillJSON(b.t, "--local", "--run", b.agent.RunDir(), r.id.String())
		if res.Code != 0 && b.state != killed { // a dead proxy's sessions are no longer in the kernel
			b.t.Fatalf("kill round %d (%v): %+v", r.number, r.class, res)
		}
	}
	if r.deadline = now(); len(k.Sessions) > 0 && k.Shut != 0 {
		r.deadline = k.Shut
	}
}

// slack is added to the promised time until both ends see the end, because the machine is shared. For a running agent the test asserts
// only the slack.
const slack = 3 * time.Second

var (
	promised = map[state]time.Duration{stopped: 2500 * time.Millisecond, frozen: 13 * time.Second}
	bounds   = map[state]time.Duration{running: slack, killed: slack, stopped: promised[stopped] + slack, frozen: promised[frozen] + slack}
)

// wait waits until all sessions have ended and both ends of each connection have seen it, but not longer than promised.
func (b *batch) wait() {
	b.t.Helper()
	time.Sleep(b.last().Sub(now())) // activity can still move a deadline
	for b.state != frozen && b.last() > now() {
		time.Sleep(b.last().Sub(now()))
	}
	last := b.last()
	if b.early {
		time.Sleep(time.Duration(b.rand.Int64N(int64(300 * time.Millisecond))))
		return
	}
	for now() < last.Add(bounds[b.state]) {
		if !slices.ContainsFunc(b.rounds, func(r *round) bool { return !r.over() }) {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// last returns the latest deadline.
func (b *batch) last() (last session.Instant) {
	for _, r := range b.rounds {
		if r.ending != explicit {
			last = max(last, b.deadlineOf(r))
		}
	}
	return last
}

// rulePrecision covers the millisecond to which the agent finds a rule's end, and its readings of the two clocks.
const rulePrecision = 2 * time.Millisecond

// deadlineOf returns the end of a round that is not killed.
func (b *batch) deadlineOf(r *round) session.Instant {
	if r.ending == byRule {
		return r.due.Add(rulePrecision)
	}

	deadline := b.watch.deadlineOf(r.id)
	if excess := deadline.Sub(r.latest); excess > 0 {
		b.t.Fatalf("round %d (%v): the kernel's deadline is %v later than the session's", r.number, r.class, excess)
	}
	return deadline
}

// leave lets the agent run again. Some attempts to use ended sessions begin before that.
func (b *batch) leave() {
	b.t.Helper()
	for _, r := range b.rounds {
		if (b.state == stopped || b.state == frozen) && b.rand.IntN(2) == 0 {
			b.probe(r)
		} else {
			defer b.probe(r)
		}
	}
	b.leaving = now()
	switch b.state {
	case stopped:
		harness.Signal(b.t, b.proxy, syscall.SIGCONT)
	case frozen:
		harness.Signal(b.t, b.proxy, syscall.SIGCONT)
		harness.Signal(b.t, b.agent.EnforcerPID(), syscall.SIGCONT)
	}
	b.agent.WaitReady(b.t)
}

func (b *batch) probe(r *round) {
	b.probes.Go(func() {
		if err := r.refused(b.fixture); err != nil {
			b.t.Errorf("round %d (%v): a connection with the ended session: %v", r.number, r.class, err)
		}
	})
}

func (f *fixture) gateStats() bpf.GateStats {
	f.t.Helper()
	p := kit.Must(bpf.OpenPinned(f.agent.Name))(f.t)
	defer p.Close()
	s := kit.Must(p.GateStats())(f.t)
	return s
}
