// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package scale measures a cluster of five real agents with 100,000 sessions: memory, traffic at rest and with active users, the time for a
// node to catch up, and the speed of kills. It prints its results and only checks that each step succeeds.
//
//	go test ./test/bench/scale -run '^$' -bench Cluster -benchtime 1x -timeout 8m
//
// Two of these figures have shorter benchmarks, with several rounds:
//
//	go test ./test/bench/scale -run '^$' -bench 'Rest|GroupKill' -benchtime 1x -timeout 8m
package scale

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var (
	nodes    = flag.Int("nodes", 5, "nodes of the cluster")
	sessions = flag.Int("sessions", 100_000, "sessions of all nodes together")
	streams  = flag.Int("streams", 200, "live connections of each node under activity")
	rest     = flag.Duration("rest", 20*time.Second, "how long a node is watched at rest")
)

const (
	limit       = 6 * time.Minute // for the whole benchmark
	lifetime    = 2 * time.Hour
	idleTimeout = 30 * time.Minute
)

// quiet reduces the agents' logs, which are kept in memory. The last --log-level counts.
var quiet = []string{"--log-level", "warn"}

// BenchmarkCluster runs all measurements. Each needs the state that the one before leaves.
func BenchmarkCluster(b *testing.B) {
	if b.N != 1 {
		b.Fatal("run it with -benchtime 1x")
	}
	ctx, stop := context.WithTimeout(b.Context(), limit)
	defer stop()
	out := &table{title: fmt.Sprintf("%d sessions, %d nodes", *sessions, *nodes), began: time.Now()}
	defer out.print(os.Stdout) // also after a failure
	r := &rig{b: b, ctx: ctx, out: out}
	r.Cluster = harness.StartCluster(b, harness.ClusterConfig{
		Nodes: *nodes, Args: quiet,
		Extra: fmt.Sprintf("sessions: {max: %d}", 2**sessions),
	})
	out.step("%d agents are a cluster", *nodes)
	r.measureRest("at rest, no session", *rest/2)
	empty := r.memories()
	r.measureSpread()
	r.measureRest("just after", *rest/4)
	out.add("then until gossip has nothing to tell any more", "%.0f s", r.settle().Seconds())
	r.measureRest("at rest", *rest)
	r.measureMemory(empty)
	r.measureActivity()
	r.measureKills()
	r.measureGroupKill()
	r.measureRestart()
	r.measureRejoin()
}
