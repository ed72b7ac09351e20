// SPDX-License-Identifier: Apache-2.0

package main

import "testing"

func TestOnlyATestThatRanNoticesAMutant(t *testing.T) {
	const failed = "--- FAIL: TestKill (1.00s)\n    kill_test.go:12: "

	got, err := describeFailure(failed + "the connection is open\n    process.go:115: curfew said:\n")
	if err != nil || got != "noticed by TestKill\n\tkill_test.go:12: the connection is open" {
		t.Errorf("a failed test: %q, %v", got, err)
	}

	for _, output := range []string{
		"FAIL\tproxy [build failed]\n",
		failed + "go list: exit status 1\n        run.go:7:2: declared and not used: err\n",
		failed + "go build: signal: killed\n",
	} {
		if got, err := describeFailure(output); err == nil {
			t.Errorf("%q counts as %q", output, got)
		}
	}
}
