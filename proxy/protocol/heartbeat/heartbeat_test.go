// SPDX-License-Identifier: Apache-2.0

package heartbeat

import (
	"math/rand/v2"
	"testing"
	"time"
)

const second = time.Second

func TestOnlyRegularSmallMessagesAreHeartbeats(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
	for name, c := range map[string]struct {
		next func(i int) (after time.Duration, size int)
		use  bool
	}{
		"a ping each minute": {next: func(int) (time.Duration, int) { return time.Minute + upTo(second), 2 }},
		"two timers":         {next: func(i int) (time.Duration, int) { return []time.Duration{3, 7}[i%2] * second, 17 + i%2 }},
		"a late ping now and then": {next: func(i int) (time.Duration, int) {
			return (10 + map[int]time.Duration{15: 3, 16: -3}[i%20]) * second, 60
		}},
		"typing":          {func(int) (time.Duration, int) { return upTo(2 * second), 8 }, true},
		"a key held down": {func(int) (time.Duration, int) { return 30 * time.Millisecond, 8 }, true},
		"rare clicks":     {func(int) (time.Duration, int) { return 20*time.Minute + upTo(time.Minute), 6 }, true},
		"other queries":   {func(i int) (time.Duration, int) { return 5 * second, 100 + i }, true},
		"a slow upload":   {func(int) (time.Duration, int) { return 5 * second, 2000 }, true},

		"a ping every five seconds": {next: func(int) (time.Duration, int) { return 5 * second, 2 }},
		"a job":                     {func(int) (time.Duration, int) { return 1500 * time.Millisecond, 45 }, true},
		"a slower job":              {func(int) (time.Duration, int) { return 3500 * time.Millisecond, 45 }, true},
		"a job with three steps":    {func(i int) (time.Duration, int) { return 2 * second, 45 + i%3 }, true},
	} {
		var d Detector
		now, uses := time.Hour, 0
		for i := range 110 {
			after, size := c.next(i)
			now += after
			if !d.FromClient(now, size) && i >= 10 {
				uses++
			}
			d.FromServer(now+time.Millisecond, size)
		}
		if c.use && uses < 80 || !c.use && uses > 0 {
			t.Errorf("%s: %d of 100 messages are use", name, uses)
		}
	}
}

// HTTP/2 clients ping after a silence, so each event of a watch moves the next ping.
func TestPingsAfterEqualSilences(t *testing.T) {
	var d Detector
	for i, now := 0, time.Hour; i < 10; i++ {
		now += time.Duration(i*7%29) * second
		d.FromServer(now, 100)
		now += 30 * second
		if !d.FromClient(now, 39) && i >= 3 {
			t.Errorf("ping %d is use", i)
		}
	}
}

func TestUseBesideHeartbeats(t *testing.T) {
	for after, size := range map[time.Duration]int{10 * time.Millisecond: 8, 3 * second: 8, time.Hour: 10} {
		var d Detector
		for i := range time.Duration(20) {
			d.FromClient((i+1)*time.Minute, 10)
		}
		if d.FromClient(20*time.Minute+after, size) {
			t.Errorf("%d bytes %v after a heartbeat are no use", size, after)
		}
	}
}

func TestTransfer(t *testing.T) {
	for name, c := range map[string]struct {
		every    time.Duration
		burst    []int // the bytes of each second
		download bool
	}{
		"small pieces":        {10 * time.Millisecond, []int{100}, true},
		"just above the rate": {second, []int{1200}, true},
		"a slow reader":       {time.Minute, []int{1 << 20}, true},
		"a trickle":           {second, []int{300}, false},
		"rare events":         {time.Minute, []int{20_000}, false},
		"short bursts":        {10 * second, []int{1300, 1300}, false},
		"long bursts":         {5 * time.Minute, []int{20_000, 20_000, 20_000, 18_000}, false},
	} {
		transfer := Transfer{Rate: 1 << 10}
		found := 0
		for i := range time.Duration(300) {
			for j, size := range c.burst {
				if transfer.Add((i+1)*c.every+time.Duration(j)*second, size) {
					found++
				}
			}
		}

		if c.download && found < 20 || !c.download && found > 0 {
			t.Errorf("%s: found a download %d times", name, found)
		}
	}
}

func TestTransferAfterASilence(t *testing.T) {
	asked := Transfer{Rate: 1 << 10}
	asked.Restart(time.Hour)
	if !asked.Add(time.Hour+second, 4<<10) {
		t.Error("the silence before a request counts against its answer")
	}

	unasked := Transfer{Rate: 1 << 10}
	if !unasked.Add(time.Hour, 300<<10) {
		t.Error("a download must make up for the whole silence")
	}
}
