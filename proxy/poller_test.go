// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

func setProcs(t *testing.T, n int) {
	before := runtime.GOMAXPROCS(n)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// restingPollers counts the goroutines that sleep in a poller without a thread.
func restingPollers() (n int) {
	stacks := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "[IO wait") && strings.Contains(stack, "(*poller).wait") {
			n++
		}
	}
	return n
}

// readyLoop returns a loop that does not run, and whose poller always has an event.
func readyLoop(t *testing.T, peers int) *loop {
	l, err := newLoop(peers)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.close)
	l.wakeLocked()
	return l
}

func TestPollerRestsAfterAPauseAndWakesAgain(t *testing.T) {
	setProcs(t, 2)
	l := readyLoop(t, 1)
	for range 3 {
		kit.Eventually(t, "a busy poller", func() bool {
			for range 2 * busyAfter {
				l.poller.wait()
			}
			return l.poller.busy
		})
		_, _ = unix.Read(l.wake, make([]byte, 8))
		var events atomic.Int32
		go func() { events.Store(int32(len(l.poller.wait()))) }()
		kit.Eventually(t, "a resting poller", func() bool { return restingPollers() == 1 })
		l.wakeLocked()
		if kit.Eventually(t, "the event", func() bool { return events.Load() == 1 }); l.poller.busy {
			t.Fatal("one event has made the poller busy")
		}
	}
}

// Until then, the stream holds the thread that would notice a kill.
func TestMegabyteOfPayloadMakesAPollerBusy(t *testing.T) {
	setProcs(t, 2)
	l := readyLoop(t, 1)
	kit.Eventually(t, "a busy poller", func() bool { // a pause of this thread spoils an attempt
		l.poller.setBusy(false)
		l.poller.noteRead(1 << 20)
		l.poller.wait()
		return l.poller.busy
	})
}

func TestPollersLeaveAProcessorToOthers(t *testing.T) {
	setProcs(t, 2)
	l := readyLoop(t, 2)
	for range 10 * busyAfter {
		if l.poller.wait(); l.poller.busy {
			t.Fatal("two pollers can keep both processors")
		}
	}
}

// Handshakes, collections and ends get their turn while all loops are busy. Then the loops rest, and stop without a leak.
func TestBusyLoopsStarveNothing(t *testing.T) {
	for _, procs := range []int{1, 2, 4} {
		t.Run(fmt.Sprint(procs, " processors"), func(t *testing.T) {
			setProcs(t, procs)
			noLeaks(t)
			const busy = 8
			w := ways[0]
			r := w.rig(t, func(c halfCloser) { _, _ = io.Copy(c, c) })
			var clients sync.WaitGroup
			var requests atomic.Int64
			for range busy {
				c := w.open(r)
				clients.Go(func() {
					for b := make([]byte, 64); exchangeBytes(c, b) == nil; {
						requests.Add(1)
						_ = c.SetDeadline(time.Now().Add(patience)) // the next exchange shows a closed connection
					}
				})
			}
			for range 5 {
				before := requests.Load()
				kit.Eventually(t, "requests", func() bool { return requests.Load() > before+10*busyAfter })
				runtime.GC()
				if err := exchangeBytes(w.open(r), make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
			}
			conns := r.proxy.live.snapshot()
			for _, c := range conns {
				if !c.Goodbye(session.Refuse(session.ReasonKilled, nil), func(bool) {}) {
					c.Abort()
				}
			}
			r.wantRelease(busy+5, session.ReasonDestroyed)
			clients.Wait()
			kit.Eventually(t, "resting loops", func() bool { return restingPollers() == len(r.proxy.loops) })
		})
	}
}

func exchangeBytes(c io.ReadWriter, b []byte) error {
	if _, err := c.Write(b); err != nil {
		return err
	}
	_, err := io.ReadFull(c, b)
	return err
}
