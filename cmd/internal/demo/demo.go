// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package demo shows on one machine how Curfew ends connections. It uses the real agent, the real client and the kernel, but a simple OpenID
// provider and service of its own. It prints measurements and fails if one breaks a promise.
// Where it may not use the kernel, it configures its agents with enforcement: userspace, and says so.
package demo

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/cmd/client"
)

// Config of a demo.
type Config struct {
	Program  string // path of the curfew program
	Out      io.Writer
	Terminal bool          // Out is a terminal, so a countdown can replace its line
	Streams  int           // number per round; 0: 50
	Session  time.Duration // duration of a session; 0: 6 s
	// Keep leaves everything running after the rounds until ctx is done.
	Keep bool
}

// stopBefore is the time from the stop of the proxy process to the deadline, in the second round.
const stopBefore = time.Second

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
}

// Lateness is the time from the deadline until the end was seen, in seconds.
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

// Run runs the demo and returns its results. It returns an error if a promise is broken.
func Run(ctx context.Context, c Config) (results []Result, err error) {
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
		return nil, fmt.Errorf("set the stage: %w", err)
	}
	p := &player{c, s}
	defer func() { err = errors.Join(err, s.tearDown()) }()
	ctx, cancel := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.upstream.run(ctx) })
	group.Go(func() error { return s.idp.Run(ctx) })
	results, err = p.play(ctx)
	cancel()
	return results, errors.Join(err, group.Wait())
}

func (p *player) say(format string, args ...any) { fmt.Fprintf(p.Out, format+"\n", args...) }

func (p *player) play(ctx context.Context) ([]Result, error) {
	if !p.mode.inKernel() {
		p.say("The kernel's part is not shown here. %s", kernelNeeds)
		p.say("  what failed: %v\n", p.mode.noKernel)
		defer p.say("The kernel's part was not shown: it stops all data at the deadline, even if the agent hangs. %s",
			kernelNeeds)
	}

	if err := p.stage.start(ctx); err != nil {
		return nil, err
	}
	p.say("What happens to open connections when a session ends? Here are a curfew agent, an OpenID provider and a service with endless streams.")

	type round struct {
		name string
		stop bool
	}
	rounds := []round{{"a session reaches its time limit", false}}
	if p.mode.inKernel() {
		p.say("The agent has two processes: %d enforces deadlines as root, %d talks to the network as user nobody.\n",
			p.agent.cmd.Process.Pid, p.mustProxyPID())
		rounds = append(rounds, round{"the same, while the proxy process hangs", true})
	} else {
		p.say("The agent runs with enforcement: userspace, so its proxy process ends the connections itself.\n")
	}

	var results []Result
	for _, round := range rounds {
		r, err := p.round(ctx, len(results)+1, round.name, round.stop)
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	r, err := p.clusterRound(ctx, len(results)+1)
	if err != nil {
		return results, err
	}
	results = append(results, r)
	p.say("All connections ended in time. To install curfew and end a connection yourself, see docs/guides/first-kill.md.")
	if p.Keep {
		p.keep(ctx)
	}
	return results, nil
}

func (p *player) mustProxyPID() int {
	pid, _ := p.proxyPID() // 0 during a restart; the value is only printed
	return pid
}

func (p *player) round(ctx context.Context, n int, name string, stop bool) (Result, error) {
	r := Result{Round: name, Streams: p.Streams, Enforcement: p.mode.enforcement()}
	p.say("Round %d: %s", n, name)
	id, config, err := p.signIn(ctx)
	if err != nil {
		return r, fmt.Errorf("sign in: %w", err)
	}
	clients, err := open(ctx, p.Streams, p.service, config)
	if err != nil {
		return r, err
	}
	deadline, err := p.deadline(ctx, id)
	if err != nil {
		return r, err
	}
	p.say("  alice signed in and opened %d endless streams; session %s ends in %.1f s", p.Streams, id.Short(), left(deadline).Seconds())
	proxy, err := p.proxyPID()
	if stop && err != nil {
		return r, err
	}
	if stop {
		defer func() { _ = syscall.Kill(proxy, syscall.SIGCONT) }() // needed only after an error
	}
	if err := p.countDown(ctx, clients, deadline, proxy, stop); err != nil {
		return r, err
	}
	if err := p.over(ctx, clients); err != nil {
		return r, err
	}
	p.sumUp(&r, clients, deadline)
	if stop {
		p.say("  the proxy process was stopped until now; it continues")
		if err := syscall.Kill(proxy, syscall.SIGCONT); err != nil {
			return r, fmt.Errorf("wake the proxy process: %w", err)
		}
	}
	return r, p.after(ctx, &r, config)
}

func left(deadline session.Instant) time.Duration { return deadline.Sub(hostclock.Clock{}.Boot()) }

// countDown shows the remaining time. If stop is true, it stops the proxy process shortly before the end.
func (p *player) countDown(ctx context.Context, clients *streams, deadline session.Instant, proxy int, stop bool) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	shown := time.Duration(-1)
	for {
		remaining := left(deadline)
		if stop && remaining <= stopBefore {
			if err := syscall.Kill(proxy, syscall.SIGSTOP); err != nil {
				return fmt.Errorf("stop the proxy process: %w", err)
			}
			p.clearLine()
			p.say("  the proxy process %d is stopped (SIGSTOP): the kernel and the other process must end the streams", proxy)
			stop = false
		}
		if remaining <= 0 {
			p.clearLine()
			return nil
		}
		if p.Terminal {
			fmt.Fprintf(p.Out, "\r  %4.1f s left, %s received ", remaining.Seconds(), size(clients.received()))
		} else if whole := remaining.Round(time.Second); whole != shown {
			p.say("  %.0f s left, %s received", whole.Seconds(), size(clients.received()))
			shown = whole
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

func (p *player) clearLine() {
	if p.Terminal {
		fmt.Fprintf(p.Out, "\r%s\r", strings.Repeat(" ", 60))
	}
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
		return errors.New("streams continue after the deadline")
	}
}

func (p *player) sumUp(r *Result, clients *streams, deadline session.Instant) {
	r.Before = clients.received()
	c, u := judge(clients.ends, deadline), judge(p.upstream.take(), deadline)
	r.Destroyed, r.After = u.ended, c.after+u.after
	r.Client, r.Upstream = lateness(c), lateness(u)
	p.say("  time is up: %d of %d connections destroyed", r.Destroyed, r.Streams)
	p.say("    the last client saw the end after %s, the service after %s", short(c.max), short(u.max))
	p.say("    %s", p.describeData(r))
}

// describeData says how much data arrived that was sent before the end of the session, and how much that was sent after it.
func (p *player) describeData(r *Result) string {
	if !p.mode.inKernel() {
		return fmt.Sprintf("%s received; %d of %d receivers got data sent after the end, which only the kernel rules out",
			size(r.Before), r.After, 2*r.Streams)
	}
	return fmt.Sprintf("data sent before the end: %s received; data sent after it: %d bytes received", size(r.Before), r.After*stampSize)
}

func lateness(v verdict) Lateness {
	return Lateness{P50: v.p50.Seconds(), P99: v.p99.Seconds(), Max: v.max.Seconds()}
}

// asPromised judges a round. Only the kernel promises that no data passes after the end.
func (p *player) asPromised(r *Result) bool {
	leaked := p.mode.inKernel() && r.After != 0
	return r.Refused && r.Destroyed == r.Streams && !leaked
}

// after shows that the ended session is refused and that the user can sign in again.
func (p *player) after(ctx context.Context, r *Result, config *tls.Config) error {
	r.Refused = !p.letIn(ctx, config)
	if !p.asPromised(r) {
		return fmt.Errorf("not as promised: %+v", *r)
	}
	ended, err := client.Status(ctx, p.alice)
	if err != nil || ended.Ended == nil {
		return fmt.Errorf("alice does not learn of the end: %+v, %w", ended, err)
	}
	p.say("  a new connection is refused, and alice reads why: %s", client.Ended(ended))
	_, again, err := p.signIn(ctx)
	if err != nil {
		return fmt.Errorf("sign in again: %w", err)
	}
	if r.Again = p.letIn(ctx, again); !r.Again {
		return errors.New("refused after a new sign-in")
	}
	p.say("  alice signs in again, and is connected\n")
	return p.endAll(ctx)
}

// letIn reports whether the service is reachable with a key.
func (p *player) letIn(ctx context.Context, config *tls.Config) bool {
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", p.service)
	return accepted(conn, err)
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

func short(d time.Duration) string {
	if d < 10*time.Millisecond {
		return fmt.Sprintf("%.2f ms", d.Seconds()*1000)
	}
	return fmt.Sprintf("%.0f ms", d.Seconds()*1000)
}
