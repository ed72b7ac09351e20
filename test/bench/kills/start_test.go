// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kills

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// BenchmarkStart measures the start of the program, for which each kill and each ssh waits.
func BenchmarkStart(b *testing.B) {
	laptop := harness.NewLaptop(b)

	var took []time.Duration
	for range 51 {
		began := time.Now()
		kit.Check(b, laptop.Command(b, "version").Run())
		took = append(took, time.Since(began))
	}

	b.ReportMetric(0, "ns/op") // not useful
	b.ReportMetric(medianMS(took), "ms")
}
