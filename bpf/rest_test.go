// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"testing"
	"time"
)

func TestSweepIsWantedOnlyIfItMayHaveWork(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	// expect calls SweepWanted like the enforcer. The time since the last sweep does not count.
	expect := func(when string, want ...bool) {
		t.Helper()
		for i, want := range want {
			r.objects.lastWanted = Now().Add(time.Hour)
			got := r.objects.SweepWanted()
			if got != want {
				t.Fatalf("%s, call %d: wanted is %t", when, i+1, got)
			}
			if got {
				if _, err := r.objects.SweepIfOverdue(); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	far, near := r.connect("tcp4"), r.connect("tcp4")
	r.open(1, time.Hour)
	r.tag(&far, 1, 0)
	expect("after a new connection", true, false, false)

	r.objects.lastWanted = Now().Add(-longestRest)
	if !r.objects.SweepWanted() {
		t.Error("not wanted after the longest rest")
	}

	r.proxy.do(order{Do: "end", Number: 1})
	expect("after an end", true, true, true, false)
	if !reset(t, far) {
		t.Error("the socket of the ended session is left")
	}

	r.open(2, time.Hour)
	r.tag(&near, 2, Now().Add(longestRest+4*time.Second))
	expect("before a deadline", true, true, true)
}
