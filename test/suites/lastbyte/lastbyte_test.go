// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package lastbyte shows that no payload sent after a session's deadline arrives, and that none leaves the agent's host after it. The real agent
// runs between two hosts with random traffic, in every state that it can have at the deadline. Both ends stamp their data, and a capture
// records every packet that leaves the agent's host. BenchmarkDeviceQueue measures the exception: payload in the queue of a slow device.
//
//	go test ./test/suites/lastbyte -v -count=1
//	go test ./test/suites/lastbyte -v -count=1 -batches 50 -seed 7
package lastbyte

import (
	"flag"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var batches = flag.Int("batches", 2, "how often 16 rounds are run in each of the 4 states of the agent")

// timeout limits each wait in tests. An idle machine needs milliseconds.
const timeout = harness.Timeout

// parts are the batches of an iteration. kill --local also removes all sessions that have ended. With a stopped proxy process kills
// therefore need a batch of their own.
var parts = []struct {
	state   state
	endings []ending
}{
	{running, endings},
	{stopped, []ending{explicit}},
	{stopped, []ending{absolute, idle, byRule}},
	{killed, endings},
	{frozen, []ending{explicit}},
	{frozen, []ending{absolute, idle, byRule}},
}

func TestZeroBytesAfterTheDeadline(t *testing.T) {
	t.Parallel()
	t.Logf("repeat with: go test ./test/suites/lastbyte -v -count=1 -batches %d -seed %d", *batches, harness.Seed())
	f := newFixture(t)
	rnd := rand.New(rand.NewPCG(harness.Seed(), 0))
	var all []result
	dropped := map[state]uint64{}
	planned := *batches * len(states) * len(endings) * len(transports) * len(families)
	enough := planned * 85 / 100 // on a busy machine some sessions end before the agent is in its state
	for i := 0; i < *batches || len(all) < enough && i < 3**batches; i++ {
		for _, p := range parts {
			began := time.Now()
			results, drops := f.run(p.state, rnd.Uint64(), p.endings...)
			all = append(all, results...)
			dropped[p.state] += drops
			t.Logf("%s %v: %d rounds in %.1fs", p.state, p.endings, len(results), time.Since(began).Seconds())
		}
	}
	t.Logf("%d rounds, dropped by the gate: %v packets\n\n%s", len(all), dropped, table(all))
	if len(all) < enough {
		t.Errorf("only %d of %d rounds ended while the agent was in the planned state", len(all), planned)
	}
}

// After each round, the client tries its ended session again. Now and then, its kernel gives that attempt the port of
// the ended connection. The agent must refuse it all the same, and the handshake must not count as a leak.
func TestNewConnectionFromTheSamePort(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	f := newFixture(t)

	// One port is enough, because each round has its own address.
	err := f.client.Do(func() error {
		return os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40001 40001"), 0)
	})
	kit.Check(t, err)

	results, _ := f.run(stopped, 1, explicit)
	if want := len(transports) * len(families); len(results) != want {
		t.Errorf("%d of %d rounds were judged", len(results), want)
	}
}

// eventually waits until fn returns nil.
func eventually(t testing.TB, what string, fn func() error) {
	t.Helper()
	began := time.Now()
	for {
		err := fn()
		if err == nil {
			return
		}
		if time.Since(began) > timeout {
			t.Fatalf("waited %v for %s: %v", timeout, what, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}
