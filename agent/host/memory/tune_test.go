// SPDX-License-Identifier: Apache-2.0

package memory

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// awaitGarbage collects until the collector allows about so much garbage.
func awaitGarbage(t *testing.T, want uint64) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; runtime.GC() {
		samples := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}}
		metrics.Read(samples)
		got := samples[0].Value.Uint64() - samples[1].Value.Uint64()
		if got > want*8/10 && got < want*12/10 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d bytes of garbage are allowed, want %d", got, want)
		}
	}
}

func TestGarbageFollowsTheLiveMemory(t *testing.T) {
	t.Setenv("GOGC", "")
	Tune()
	for _, c := range []struct{ live, garbage uint64 }{{0, leastGarbage}, {12 << 20, leastGarbage}, {100 << 20, 50 << 20},
		{6 << 20, leastGarbage}} {
		live := make([]byte, c.live)
		runtime.GC()
		awaitGarbage(t, c.garbage)
		runtime.KeepAlive(live)
	}
}

func TestABurstAllowsMoreGarbageForAMoment(t *testing.T) {
	t.Setenv("GOGC", "")
	Tune()
	live := make([]byte, 40<<20)
	awaitGarbage(t, 20<<20)

	setting := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	kit.Eventually(t, "the burst", func() bool {
		Burst()
		metrics.Read(setting)
		return setting[0].Value.Uint64() == burstPercent
	})

	kit.Eventually(t, "its end", func() bool { return !inBurst.Load() })
	awaitGarbage(t, 20<<20)
	runtime.KeepAlive(live)
}
