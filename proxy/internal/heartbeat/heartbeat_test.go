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
		"a slow upload":   {func(int) (time.Duration, int) { return second, 2000 }, true},
	} {
		var d Detector
		now, uses := time.Hour, 0
		for i := range 110 {
			after, size := c.next(i)
			now += after
			if !d.FromClient(now, size) && i >= 10 {
				uses++
			}
			d.FromServer(now + time.Millisecond)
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
		d.FromServer(now)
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
	for _, c := range []struct {
		every     time.Duration
		size      int
		sustained bool
	}{
		{10 * time.Millisecond, 100, true}, {time.Minute, 1 << 20, true}, {second, 300, false}, {time.Minute, 20_000, false},
	} {
		var transfer Transfer
		found := false
		for i := range time.Duration(300) {
			found = transfer.Add(time.Hour+i*c.every, c.size) || found
		}
		if found != c.sustained {
			t.Errorf("%+v: sustained: %t", c, found)
		}
	}
}
