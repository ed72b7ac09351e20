// SPDX-License-Identifier: Apache-2.0

package ssh

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func TestUse(t *testing.T) {
	const plain, compressed = "none,zlib@openssh.com,zlib", "zlib@openssh.com,zlib,none"
	for name, tc := range map[string]struct {
		offer string
		sizes []int // of the packets of every fifth second; those of the server are negative
		want  wire.Use
	}{
		"ServerAliveInterval": {plain, []int{52, -28}, wire.KeepAlive},
		"with AES-GCM":        {plain, []int{52, -36}, wire.KeepAlive},
		"with a long MAC":     {plain, []int{100, -84}, wire.KeepAlive},
		"with compression":    {compressed, []int{36, -36}, wire.KeepAlive},
		"ClientAliveInterval": {plain, []int{-60, 36}, wire.KeepAlive},
		"both cross":          {plain, []int{52, -60, 36, -28}, wire.KeepAlive},
		"ignored packet":      {plain, []int{36}, wire.KeepAlive},
		"top":                 {plain, []int{-1500}, wire.Push},
		"one key":             {plain, []int{36, -36}, wire.Work},
		"typing without echo": {compressed, []int{36, 36, 36}, wire.Work},
		"paging":              {compressed, []int{36, -900}, wire.Work},
		"upload":              {plain, []int{16000}, wire.Work},
		"download":            {plain, []int{-16000, -16000, 36}, wire.Work},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker, got := NewTracker(), wire.KeepAlive
			tracker.FromClient([]byte(tc.offer))
			for range 5 {
				time.Sleep(5 * time.Second)
				got = max(got, exchange(tracker, tc.sizes))
			}
			if got != tc.want {
				t.Errorf("%s: use %d, want %d", name, got, tc.want)
			}
		})
	}
}

func TestPace(t *testing.T) {
	for name, tc := range map[string]struct {
		every time.Duration
		sizes []int // those of the server are negative
		work  bool
	}{
		"a job in a forwarded port":   {2 * time.Second, []int{84, -44}, true},
		"a job with a slow server":    {2 * time.Second, []int{-92, 84}, true},
		"lines into a silent command": {time.Second, []int{60}, true},
		"ServerAliveInterval=1":       {time.Second, []int{52, -28}, false},
		"top":                         {time.Second, []int{-1500}, false},
		"a trickle in bursts":         {10 * time.Minute, []int{-50_000, 36, -100_000, 36}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := NewTracker()
			var last wire.Use
			for range 20 {
				time.Sleep(tc.every)
				last = exchange(tracker, tc.sizes)
			}

			if (last == wire.Work) != tc.work {
				t.Errorf("%s: use %d", name, last)
			}
		})
	}
}

// exchange shows packets to a tracker, and returns their greatest use.
func exchange(tracker *Tracker, sizes []int) (use wire.Use) {
	for _, size := range sizes {
		if size > 0 {
			use = max(use, tracker.FromClient(make([]byte, size)).Use)
		} else {
			use = max(use, tracker.FromServer(make([]byte, -size)).Use)
		}
	}
	return use
}

func FuzzTracker(f *testing.F) {
	seeds := map[string]wiretest.Case{"offer": {Turns: []string{">SSH-2.0-a\r\nzlib", "<SSH-2.0-b\r\n"}}}
	wiretest.Fuzz(f, func() wire.Tracker { return NewTracker() }, seeds)
}
