// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// This file shows on one machine how Curfew ends connections. It uses the real agent, the real client and the kernel, but a simple OpenID
// provider and service of its own. It prints measurements and fails if one breaks a promise.
// Where it may not use the kernel, it configures its agents with enforcement: userspace, and says so.

// Config of a demo.
type Config struct {
	Program string // path of the curfew program
	Out     io.Writer
	Streams int           // number per round; 0: 50
	Session time.Duration // duration of a session; 0: 6 s
	// Keep leaves everything running after the rounds until ctx is done.
	Keep bool
}

// timeout is how long a round may take after its deadline.
const timeout = 20 * time.Second

// Result has the measurements of a round.
type Result struct {
	Round     string   `json:"round"`
	Streams   int      `json:"streams"`
	Destroyed int      `json:"destroyed"`
	Client    Lateness `json:"client"`   // until the clients saw the end
	Upstream  Lateness `json:"upstream"` // until the service saw the end
	Before    uint64   `json:"bytes_before"`
	After     int      `json:"stamps_after_deadline"` // must be 0 if the kernel enforces
	Refused   bool     `json:"refused_after"`
	Again     bool     `json:"signed_in_again"`

	Enforcement string `json:"enforcement"` // "kernel" or "userspace"
	// CloseReason is what the websocket has read in its close frame. The round with the stopped process has no websocket.
	CloseReason string `json:"close_reason,omitempty"`
}

// Lateness is the time from the deadline, or from the start of curfew kill, until the end was seen, in seconds.
type Lateness struct {
	P50 float64 `json:"p50_seconds"`
	P99 float64 `json:"p99_seconds"`
	Max float64 `json:"max_seconds"`
}

// player runs a demo.
type player struct {
	Config
	*stage
}

// runDemo runs the demo and returns its results. It returns an error if a promise is broken.
func runDemo(ctx context.Context, c Config) (results []Result, err error) {
	if c.Streams == 0 {
		c.Streams = 50
	}
	if c.Session == 0 {
		c.Session = 6 * time.Second
	}
	m, err := findMode()
	if err != nil {
		return nil, err
	}
	s, err := build(c.Program, m, c.Session)
	if err != nil {
		return nil, fmt.Errorf("set up the demo: %w", err)
	}
	p := &player{c, s}
	defer func() { err = errors.Join(err, s.tearDown()) }()
	ctx, cancel := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.upstream.run(ctx) })
	group.Go(func() error { return s.web.run(ctx) })
	group.Go(func() error { return s.idp.Run(ctx) })
	results, err = p.play(ctx)
	cancel()
	return results, errors.Join(err, group.Wait())
}

func (p *player) say(format string, args ...any) { fmt.Fprintf(p.Out, format+"\n", args...) }

func (p *player) play(ctx context.Context) ([]Result, error) {
	if !p.mode.inKernel() {
		p.say("This run skips kernel enforcement. %s", kernelNeeds)
		p.say("  what failed: %v\n", p.mode.noKernel)
		defer p.say("This run skipped kernel enforcement, which stops all data at the deadline even if the agent hangs. %s",
			kernelNeeds)
	}

	if err := p.stage.start(ctx); err != nil {
		return nil, err
	}
	p.say("What happens to open connections when a session ends?")
	p.say("This demo runs real Curfew agents in front of a web application and a TCP service.")
	if !p.mode.inKernel() {
		p.say("They run with enforcement: userspace, so their proxy processes close the connections themselves.")
	}
	p.say("")

	rounds := []func(context.Context, int) (Result, error){p.deadlineRound, p.hangRound, p.killRound}
	if !p.mode.inKernel() {
		rounds = slices.Delete(rounds, 1, 2)
	}

	var results []Result
	for i, round := range rounds {
		r, err := round(ctx, i+1)
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}

	p.say("All connections closed on time. To install curfew and kill a connection yourself, see docs/guides/first-kill.md.")
	if p.Keep {
		p.keep(ctx)
	}
	return results, nil
}

// over waits until all streams have ended at the clients.
func (p *player) over(ctx context.Context, clients *streams) error {
	done := make(chan struct{})
	go func() { clients.live.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(timeout):
		return errors.New("streams kept running after the deadline")
	}
}

// describeData says how much data arrived that was sent before the end of the session, and how much that was sent after it.
func (p *player) describeData(r *Result) string {
	if !p.mode.inKernel() {
		return fmt.Sprintf("%s received; %d of %d receivers got data sent after the deadline, "+
			"which only the kernel can prevent",
			size(r.Before), r.After, 2*r.Streams)
	}
	return fmt.Sprintf("data sent before the deadline: %s received; data sent after it: "+
		"%d bytes received", size(r.Before), r.After*stampSize)
}

func lateness(v verdict) Lateness {
	return Lateness{P50: v.p50.Seconds(), P99: v.p99.Seconds(), Max: v.max.Seconds()}
}

// asPromised judges a round. Only the kernel promises that no data passes after the end.
func (p *player) asPromised(r *Result) bool {
	leaked := p.mode.inKernel() && r.After != 0
	return r.Refused && r.Destroyed == r.Streams && !leaked
}

// accepted waits for an answer from the service on a new connection, and closes it. In TLS 1.3 only an answer shows that the key was accepted.
func accepted(conn net.Conn, err error) bool {
	if err != nil {
		return false
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return false
	}
	n, _ := conn.Read(make([]byte, stampSize))
	return n > 0
}

func size(bytes uint64) string {
	switch {
	case bytes < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(bytes)/(1<<10))
	default:
		return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
	}
}
