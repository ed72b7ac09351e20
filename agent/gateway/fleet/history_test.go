// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"testing"
	"time"
)

func TestOnlyTheLossOfAServiceCountsAsARemoval(t *testing.T) {
	state := t.TempDir()
	now := time.Unix(1e9, 0)
	if h := readServiceHistory(state, true, now); !h.RemovedAt.Equal(now) {
		t.Errorf("after an earlier release: %+v", h)
	}

	var want time.Time
	for i, start := range []struct {
		keys    []string
		removes bool
	}{
		{[]string{"a"}, false},
		{[]string{"a"}, false},
		{[]string{"a", "b"}, false},
		{[]string{"b"}, true},
		{[]string{"b"}, false},
	} {
		now = now.Add(time.Hour)
		if start.removes {
			want = now
		}

		h := readServiceHistory(state, i > 0, now)
		h.update(start.keys, now)
		if err := h.save(state); err != nil || !h.RemovedAt.Equal(want) {
			t.Errorf("start %d: got %v, want %v: %v", i, h.RemovedAt, want, err)
		}
	}
}
