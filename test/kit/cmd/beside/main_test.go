// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestRatiosAreOfEachTurn(t *testing.T) {
	ours := &build{dir: "new"}
	ours.add([]byte("BenchmarkKill\nround 1: 7 s\nBenchmarkKill-2 1 10 ms 0 cuts 5 grants\nPASS\n"))
	ours.add([]byte("BenchmarkKill-2 1 30 ms 0 cuts 5 grants\n"))

	theirs := &build{dir: "old"}
	theirs.add([]byte("BenchmarkKill-2 1 40 ms 0 cuts\nBenchmarkKill-2 1 40 ms 2 cuts\n"))

	var out strings.Builder
	compare(&out, ours, theirs)

	want := "new old ratio Kill-2 ms 20 40 0.50 (0.25 to 0.75) Kill-2 cuts 0 1 Kill-2 grants 5"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
