// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"sort"
	"time"
)

// Path describes the way between two hosts. The zero value is a local network.
type Path struct {
	RoundTrip     time.Duration
	Jitter        time.Duration // the most that is added in one direction; packets keep their order
	Loss          float64       // the share of packets, in each direction
	BitsPerSecond int           // of one connection in one direction; 0: no limit
}

// longestQueue is how long a packet can wait for its turn on a slow path. A router drops further ones.
const longestQueue = 200 * time.Millisecond

// flow is one direction of a connection.
type flow struct {
	sent    time.Time // when its last packet leaves the queue
	arrives time.Time // when that packet arrives
}

// send returns when a packet arrives, or false if it is lost.
func (f *flow) send(p Path, size int, random *rand.Rand) (time.Time, bool) {
	now := time.Now()
	if f.sent.Sub(now) > longestQueue || random.Float64() < p.Loss {
		return time.Time{}, false
	}

	f.sent = later(f.sent, now)
	if p.BitsPerSecond > 0 {
		f.sent = f.sent.Add(time.Duration(8*size) * time.Second / time.Duration(p.BitsPerSecond))
	}

	jitter := time.Duration(random.Float64() * float64(p.Jitter))
	f.arrives = later(f.arrives, f.sent.Add(p.RoundTrip/2+jitter))
	return f.arrives, true
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

type packet struct {
	data []byte
	due  time.Time
}

// carry copies packets until from is closed. Schedule returns when a packet is due, or false to drop it.
func carry(to io.Writer, from io.Reader, schedule func(packet []byte) (time.Time, bool)) {
	received := make(chan packet, 10_000)
	go func() {
		defer close(received)
		for buf := make([]byte, 1<<17); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			if due, arrives := schedule(buf[:n]); arrives {
				received <- packet{bytes.Clone(buf[:n]), due}
			}
		}
	}()

	var waiting []packet // the earliest first
	timer := time.NewTimer(0)
	for {
		select {
		case p, open := <-received:
			if !open {
				return
			}
			place := sort.Search(len(waiting), func(i int) bool { return waiting[i].due.After(p.due) })
			waiting = slices.Insert(waiting, place, p)
		case <-timer.C:
		}

		for len(waiting) > 0 && time.Until(waiting[0].due) <= 0 {
			_, _ = to.Write(waiting[0].data) // fails while the interface is down
			waiting = waiting[1:]
		}
		if len(waiting) > 0 {
			timer.Reset(time.Until(waiting[0].due))
		}
	}
}
