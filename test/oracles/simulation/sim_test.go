// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

var (
	seeds = flag.Uint64("seeds", 1, "runs of TestFive for each rate of loss")
	many  = flag.Int("nodes", 50, "nodes of TestMany; from 1,000 on without network faults and restarts")
)

// simulate runs a simulation in a bubble. The bubble fails the test if a goroutine remains.
func simulate(t *testing.T, r run) {
	t.Helper()
	began := time.Now()
	var figures string
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, r)
		defer func() { figures = w.figures() }()
		defer w.stop()
		w.startAll()
		if w.chaos(); !t.Failed() {
			w.heal()
		}
	})
	t.Logf("%s, %.1f s", figures, time.Since(began).Seconds())
}

func TestFive(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for _, loss := range []float64{0, 0.1, 0.3} {
		for s := range *seeds {
			t.Run(fmt.Sprintf("loss %.1f, seed %d", loss, harness.Seed()+s), func(t *testing.T) {
				simulate(t, run{nodes: 5, loss: loss, seed: harness.Seed() + s, chaos: 4 * time.Minute,
					every: 500 * time.Millisecond, tick: 50 * time.Millisecond, after: 10 * time.Second})
			})
		}
	}
}

func TestMany(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	r := run{nodes: *many, loss: 0.1, seed: harness.Seed(), chaos: time.Minute,
		every: 500 * time.Millisecond, tick: 100 * time.Millisecond, after: 10 * time.Second}
	if r.nodes > 100 { // each simulated second takes longer than a real one
		r.chaos, r.tick, r.after = 40*time.Second, 200*time.Millisecond, 5*time.Second
	}
	if r.nodes >= 1000 {
		r.chaos, r.every, r.after, r.gentle = 6*time.Second, 200*time.Millisecond, time.Second, true
	}
	simulate(t, r)
}
