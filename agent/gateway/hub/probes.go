// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// TCP's keep-alives end at a balancer or proxy. A probe goes through it: so it keeps a spare open, and shows both ends
// that the other one still runs. No dial gets a spare while its probe is open, or the answer would pass for payload.
//
// Each answer wakes this process, which costs CPU time at rest. So only the oldest spare of a connector gets probes.
// The others get keep-alives, which have no answer.

// probes is the state of one spare's probes.
type probes struct {
	every    time.Duration
	due      time.Time // of the next one
	sent     time.Time // of the open one, or zero
	answered time.Time // of the last answer
}

// newProbes makes the first probe due at a random time, so that the spares of a connector take turns.
func newProbes(every time.Duration) probes {
	latest := every - passEvery(every)
	return probes{every: every, due: time.Now().Add(latest - rand.N(latest/2+1))}
}

func (p *probes) isOpen() bool { return !p.sent.IsZero() }

// passEvery returns the time between two calls of probeDue. Few large passes cost much less than many small ones.
func passEvery(probeEvery time.Duration) time.Duration { return min(probeEvery/6, 5*time.Second) }

// probe calls probeDue until ctx is done, and sleeps while there is no spare. It must not wait for the disk,
// or all connectors would give up their spares at once.
func (h *Hub) probe(ctx context.Context) {
	for ctx.Err() == nil {
		var tick <-chan time.Time
		arrival := h.spared
		if h.probeDue(time.Now()) > 0 {
			tick = time.After(passEvery(h.cfg.Settings.Load().KeepAlive))
			arrival = nil
		}

		select {
		case <-ctx.Done():
		case <-tick:
		case <-arrival:
		}
	}
}

// probeDue sends the probes and keep-alives that are due, and closes the spares of connectors whose answer is overdue. It
// returns how many spares are left.
func (h *Hub) probeDue(now time.Time) (left int) {
	isOverdue := func(s *spare) bool { return s.probes.isOpen() && now.Sub(s.probes.sent) > dialout.ProbePatience }

	var probed, kept, lost []*spare
	h.mu.Lock()
	for _, host := range h.hosts {
		if i := slices.IndexFunc(host.spares, isOverdue); i >= 0 {
			lost = append(lost, h.takeAllLocked(host, host.spares[i].isOfSameProcess)...)
		}

		for i, s := range host.spares {
			switch {
			case s.probes.isOpen() || s.probes.due.Sub(now) > passEvery(s.probes.every)/2:
			case slices.ContainsFunc(host.spares[:i], s.isOfSameProcess):
				s.probes.due = now.Add(s.probes.every)
				kept = append(kept, s)
			default:
				host.beginProbe(s, now)
				probed = append(probed, s)
			}
		}
	}
	left = h.spares
	h.mu.Unlock()

	closeAll(lost)
	sendAll(kept, dialout.ActionKeepAlive)
	sendAll(probed, dialout.ActionProbe)
	return left
}

func (s *spare) isOfSameProcess(other *spare) bool { return s.process == other.process }

// suspect probes some spares at once. Closing them would cost a slow connector new handshakes, and make it slower
// still.
func (h *Hub) suspect(name string, which func(*spare) bool) {
	h.mu.Lock()
	host := h.hosts[name]
	if host == nil {
		h.mu.Unlock()
		return
	}

	var probed []*spare
	for _, s := range host.spares {
		if !s.probes.isOpen() && which(s) {
			host.beginProbe(s, time.Now())
			probed = append(probed, s)
		}
	}
	h.mu.Unlock()

	sendAll(probed, dialout.ActionProbe)
}

// beginProbe notes a probe that the caller will send. Hub.mu must be held.
func (h *host) beginProbe(s *spare, now time.Time) {
	s.probes.sent = now
	s.probes.due = now.Add(s.probes.every)

	if answered := now.Add(afterLoss); answered.After(h.expected) { // a dial waits for the answer
		h.expected = answered
	}
}

func sendAll(list []*spare, action dialout.Action) {
	for _, s := range list {
		s.send(dialout.Request{Action: action}, 0)
	}
}

// noteAnswer makes a spare usable, and watches it again. It returns false if no answer was due.
func (h *Hub) noteAnswer(host *host, s *spare) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !s.probes.isOpen() || !slices.Contains(host.spares, s) {
		return false
	}

	s.probes.sent = time.Time{}
	s.probes.answered = time.Now()
	h.watch(host, s) // before a dial can claim it
	h.serveWaiterLocked(host, s)
	return true
}
