// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
)

// tolerance is the time between the gate and the capture. The sender's thread can be preempted there, so a packet that passed the gate
// before the deadline can have a later timestamp.
const tolerance = 2 * time.Millisecond

// settle is how long both ends continue to send after the agent runs again.
const settle = 200 * time.Millisecond

// result has the measurements of a round.
type result struct {
	class
	sent             int64           // bytes from both ends before the deadline
	late             int64           // bytes sent after the deadline that arrived
	leaked           int             // payload bytes that left the agent's host after the deadline
	noPayload        []string        // packets without payload, except resets, that left the host after the deadline
	goodbye          int             // payload bytes of the goodbye to the client
	newest           time.Duration   // time from the deadline to the last outgoing payload; mostly negative
	attempts         int             // packets with payload that reached the agent's host after the deadline
	client, upstream []time.Duration // time from the session's end until this end saw it: one value or none
}

// check reports violations and returns the results of the rounds.
func (b *batch) check() []result {
	b.t.Helper()
	b.probes.Wait()
	b.nothingLeft()
	time.Sleep(settle) // both ends have tried to send
	for _, r := range b.rounds {
		b.finish(r)
	}
	b.capture.drained(b.t)
	var results []result
	for _, r := range b.rounds {
		res, err := r.judge(b.capture)
		if err != nil {
			b.t.Errorf("round %d (%v): %v", r.number, r.class, err)
		}
		if r.counts {
			results = append(results, res)
		}
	}
	return results
}

// finish closes both ends of a round.
func (b *batch) finish(r *round) {
	b.t.Helper()
	r.settle(b)
	for name, e := range r.ends() {
		select {
		case <-e.ended:
		case <-time.After(slack):
			b.t.Errorf("round %d (%v) has not ended for the %s", r.number, r.class, name)
		}
		e.stop()
	}

	if r.ending == byRule { // a later round needs the address that its session has bound
		if _, err := b.agent.Control.Kill(b.t.Context(), api.KillRequest{Session: r.id.String()}); err != nil {
			b.t.Errorf("round %d (%v): its session has not outlasted the rule: %v", r.number, r.class, err)
		}
	}
}

// settle sets the deadline of the round, and whether the agent was in the planned state then.
func (r *round) settle(b *batch) {
	if r.ending != explicit {
		r.deadline = b.deadlineOf(r)
		r.since = r.deadline
	}
	if r.ending == byRule {
		r.since = r.due.Add(-rulePrecision)
	}
	r.counts = b.state == running || r.deadline > b.at && (r.ending != byRule || r.since > b.at)
	if b.state == running || !r.counts {
		r.goodbye = r.deadline
	} else if b.early { // the proxy process can find the socket before the sweep does
		r.goodbye = max(r.deadline, b.leaving)
	}
	if b.state == killed && r.deadline > b.entering {
		r.since = min(r.since, b.entering) // the process may be gone before the sender of the signal runs again
	}
}

func (r *round) judge(c *capture) (result, error) {
	res := result{class: r.class, newest: nothing}
	var errs []error
	for _, l := range []*direction{r.client.out, r.upstream.out} {
		before, late, err := l.tally(r.deadline)
		res.sent += before
		res.late += late
		errs = append(errs, err)
	}
	if res.late > 0 {
		errs = append(errs, fmt.Errorf("%d bytes arrived that were sent after the deadline", res.late))
	}
	for name, f := range map[string]flow{"client": r.flows[0], "upstream": r.flows[1]} {
		var goodbye session.Instant
		if name == "client" {
			goodbye = r.goodbye
		}
		res.packets(name, c.take(f, r.deadline), r.deadline, goodbye)
	}
	if res.leaked > 0 {
		errs = append(errs, fmt.Errorf("%d bytes left the host after the deadline, the last %v after it", res.leaked, res.newest))
	}
	if res.goodbye > maxGoodbye {
		errs = append(errs, fmt.Errorf("a goodbye of %d bytes", res.goodbye))
	}
	// Sockets of a dead process may be in TIME_WAIT and send acknowledgements.
	if len(res.noPayload) > 0 && r.state != killed {
		errs = append(errs, fmt.Errorf("packets other than resets left the host after the deadline: %q", res.noPayload))
	}
	if res.newest == nothing {
		errs = append(errs, errors.New("the capture has no packets of the connection"))
	}
	for name, e := range r.ends() {
		late := e.late(r.since)
		switch {
		case late < 0 || late > r.bound():
			errs = append(errs, fmt.Errorf("the %s saw the end after %v: %v", name, late, e.err))
		case name == "client":
			res.client = append(res.client, late)
		default:
			res.upstream = append(res.upstream, late)
		}
		if r.state != killed && !errors.Is(e.err, syscall.ECONNRESET) && !errors.Is(e.err, io.EOF) && !errors.Is(e.err, io.ErrUnexpectedEOF) && !isAlert(e.err) {
			errs = append(errs, fmt.Errorf("the %s saw %v", name, e.err))
		}
	}
	return res, errors.Join(errs...)
}

// isAlert reports whether a TLS peer said why it ends a connection.
func isAlert(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// What the gate lets pass after the deadline, to the client only: see bpf/gate.h.
const (
	maxGoodbye     = 512
	goodbyeTimeout = time.Second
)

// nothing is the time of the last packet when there is none.
const nothing = -time.Hour

// packets adds the packets of a flow to the result, which may have a goodbye.
func (res *result) packets(leg string, list []packet, deadline, goodbye session.Instant) {
	for _, p := range list {
		after := p.at.Sub(deadline)
		switch {
		case !p.out && p.payload > 0 && after > 0:
			res.attempts++
		case p.out && goodbye != 0 && p.at > goodbye && p.at.Sub(goodbye) < goodbyeTimeout+slack && p.payload <= maxGoodbye:
			res.goodbye += p.payload
		case p.out && p.payload > 0:
			res.newest = max(res.newest, after)
			if after > tolerance {
				res.leaked += p.payload
			}
		case p.out && after > tolerance:
			res.noPayload = append(res.noPayload, fmt.Sprintf("to the %s after %v", leg, after))
		}
	}
}

// nothingLeft checks that the agent and the kernel have no socket of the batch left.
func (b *batch) nothingLeft() {
	b.t.Helper()
	eventually(b.t, "the batch's sockets to be gone", func() error {
		for _, r := range b.rounds {
			list, err := b.agent.Control.Connections(b.t.Context(), control.ConnectionFilter{Session: r.id.String()})
			if err != nil || len(list) > 0 {
				return fmt.Errorf("connections of round %d: %+v, %w", r.number, list, err)
			}
		}
		list, err := sockets(b.agent.EnforcerPID())
		if err != nil {
			return err
		}
		for _, r := range b.rounds {
			for _, f := range r.flows {
				if list[f.ports()] {
					return fmt.Errorf("socket %v of round %d (%v) is left", f, r.number, r.class)
				}
			}
		}
		return nil
	})
	b.upstream.mu.Lock()
	defer b.upstream.mu.Unlock()
	if len(b.upstream.unexpected) > 0 {
		b.t.Errorf("the upstream was reached with ended sessions: rounds %v", b.upstream.unexpected)
	}
}

// quantile sorts the list and returns its nearest-rank quantile.
func quantile(list []time.Duration, q float64) time.Duration {
	slices.Sort(list)
	return list[int(math.Ceil(q*float64(len(list))))-1]
}
