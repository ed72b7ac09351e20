// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// cancels plays cancels, and records when each leaves. A lower number is a younger transaction.
type cancels struct {
	Turns
	began   time.Time
	running sync.WaitGroup

	mu     sync.Mutex
	order  []int
	sentAt map[int]time.Duration
}

func newCancels() *cancels { return &cancels{began: time.Now(), sentAt: map[int]time.Duration{}} }

func (c *cancels) start(slots *Slots, number int, takes time.Duration) {
	turn := c.Join(slots, c.began.Add(-time.Duration(number)))
	c.running.Go(func() {
		entered := turn.Enter(context.Background(), time.Second)
		defer turn.Leave(entered)
		if !entered {
			return
		}
		turn.Await(context.Background())

		c.mu.Lock()
		c.order = append(c.order, number)
		c.sentAt[number] = time.Since(c.began)
		c.mu.Unlock()
		time.Sleep(takes)
	})
}

func TestCancelsLeaveYoungestFirstWithinTheirDelay(t *testing.T) {
	const room = 32
	for _, count := range []int{1, 2, 20, 33, 200, 1000} {
		for _, takes := range []time.Duration{time.Millisecond, 40 * time.Millisecond, 500 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				c := newCancels()
				slots := NewSlots(room)

				joined := c.Expect()
				for _, number := range rand.New(rand.NewPCG(1, 2)).Perm(count) {
					c.start(slots, number, takes)
					synctest.Wait()
				}
				joined()
				c.running.Wait()

				if len(c.order) != count || c.order[count-1] != count-1 || count <= room && !slices.IsSorted(c.order) {
					t.Errorf("%d cancels of %v leave as %v", count, takes, c.order)
				}
				for number, at := range c.sentAt {
					if unordered := time.Duration(number/room) * takes; at > unordered+maxDelay {
						t.Errorf("%d cancels of %v: number %d leaves after %v", count, takes, number, at)
					}
				}
				if len(c.latest.pending)+len(slots.queue) > 0 || slots.free != room {
					t.Errorf("%d cancels of %v leave something behind", count, takes)
				}
			})
		}
	}
}

func TestAHolderWaitsForTheWaiterOfAnotherService(t *testing.T) {
	for waiterTakes, want := range map[time.Duration]time.Duration{
		10 * time.Millisecond: 15 * time.Millisecond,
		time.Minute:           maxDelay,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCancels()
			c.start(NewSlots(1), 2, 0) // its wave is about to close
			time.Sleep(maxDelay - time.Millisecond)
			c.running.Wait()
			c.began = time.Now()

			joined := c.Expect()
			c.start(NewSlots(1), 1, 0)
			time.Sleep(5 * time.Millisecond)
			c.start(NewSlots(1), 0, waiterTakes)
			joined()
			c.running.Wait()

			if c.sentAt[1] != want {
				t.Errorf("with a waiter that takes %v, the holder's cancel leaves after %v", waiterTakes, c.sentAt[1])
			}
		})
	}
}

func TestALaterKillDoesNotOvertake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCancels()
		slots := NewSlots(1)
		for _, wave := range [][]int{{10, 11, 12, 13}, {0, 1}} {
			joined := c.Expect()
			for _, number := range wave {
				c.start(slots, number, 500*time.Millisecond)
			}
			joined()
			time.Sleep(maxDelay + 1)
		}
		c.running.Wait()

		if !slices.Equal(c.order, []int{10, 11, 12, 13, 0, 1}) {
			t.Errorf("the cancels leave as %v", c.order)
		}
	})
}

func TestAQueueGivesUpOnlyWithoutProgress(t *testing.T) {
	for takes, want := range map[time.Duration]int{900 * time.Millisecond: 10, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newCancels()
			slots := NewSlots(1)
			for number := range 10 {
				c.start(slots, number, takes)
			}
			c.running.Wait()

			if len(c.order) != want || len(c.latest.pending)+len(slots.queue) > 0 {
				t.Errorf("of 10 cancels that take %v, %d are sent", takes, len(c.order))
			}
		})
	}
}

func TestAConnectionStaysOnlyWhileYoungerCancelsMakeProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turns Turns
		slots := NewSlots(1)
		holder := turns.Join(slots, time.Now().Add(-time.Hour))
		first := turns.Join(slots, time.Now())
		second := turns.Join(slots, time.Now())
		if !holder.IsBehind() || first.IsBehind() || second.IsBehind() {
			t.Error("only the holder has younger cancels")
		}

		time.Sleep(MaxStall - 1)
		first.Pass()
		time.Sleep(MaxStall - 1)
		if !holder.IsBehind() {
			t.Error("progress doesn't count")
		}
		time.Sleep(time.Nanosecond)
		if holder.IsBehind() {
			t.Error("a stalled cancel keeps the holder")
		}
	})
}
