// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// nearEndPause is the time between two looks for input when the session may soon end as idle.
	nearEndPause = 2 * time.Second
	// overduePause is that time when other activity holds the session. That can last for hours, so it must be cheap.
	overduePause = 10 * time.Second
	// inputJitter is how far two readings of the same input can differ.
	inputJitter = time.Second
)

// inputReports reports the input at this computer while tunnels to one service are open. There is one series of reports
// for each session and node. It is safe for concurrent use. Nil stands for a port whose tunnels get no mark.
type inputReports struct {
	tell func(message string) // the user; safe for concurrent use

	mu     sync.Mutex
	series map[destination]*reportSeries
}

// reportSeries belongs to the open tunnels with one destination.
type reportSeries struct {
	tunnels int
	stop    func() // returns when the series has ended
}

func newInputReports(tell func(string)) *inputReports {
	return &inputReports{tell: tell, series: map[destination]*reportSeries{}}
}

// marks returns the mark for a new tunnel, or nothing if its traffic must count.
func (r *inputReports) marks(ctx context.Context, store *Store) []string {
	if r == nil {
		return nil
	}

	use, err := thisComputer.lastUseFor(ctx, store)
	if err != nil {
		return nil
	}
	return []string{tunnelhello.Watched(time.Since(use.anywhere))}
}

// add reports input until remove is called, if the node has accepted the mark of a tunnel.
func (r *inputReports) add(t *Tunnel, conn *tls.Conn) (remove func()) {
	age, watched := tunnelhello.ParseWatched(conn.ConnectionState().NegotiatedProtocol)
	lastTunnelWatched.Store(watched)
	if !watched {
		return func() {}
	}

	to := destinationOf(t.agent, conn)
	r.mu.Lock()
	defer r.mu.Unlock()
	series := r.series[to]
	if series == nil {
		// The mark was rounded down. Input within that step is reported again, which does no harm.
		series = &reportSeries{stop: r.start(t, to.address, time.Now().Add(-age-tunnelhello.AgeStep))}
		r.series[to] = series
	}
	series.tunnels++

	return func() {
		r.mu.Lock()
		series.tunnels--
		isLast := series.tunnels == 0
		if isLast {
			delete(r.series, to)
		}
		r.mu.Unlock()

		if isLast {
			series.stop()
		}
	}
}

// lastTunnelWatched says whether the person counts for the newest tunnel of this process. It chooses a warning's words.
var lastTunnelWatched atomic.Bool

// start begins a series of reports. The node knows of input at the time known.
func (r *inputReports) start(t *Tunnel, node Address, known time.Time) (stop func()) {
	sess, _ := t.agent.Store.LoadSession() // without it, the first answer has the idle timeout
	link := tunnelInput{t, node}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx, link, known, sess.IdleTimeout.Duration()) })
	return func() {
		cancel()
		running.Wait()
	}
}

// inputLink finds input, and passes it to a node.
type inputLink interface {
	lastInput(context.Context) time.Time
	report(ctx context.Context, age time.Duration) (api.InputNoted, error)
}

// tunnelInput is the inputLink between this computer and the node of a tunnel.
type tunnelInput struct {
	tunnel *Tunnel
	node   Address
}

func (tunnelInput) lastInput(ctx context.Context) time.Time {
	use, _ := thisComputer.lastUse(ctx, desktopTimeout) // a desktop has answered before
	return use.anywhere
}

// report sends one report. It uses a new connection, because the last network may be gone.
func (l tunnelInput) report(ctx context.Context, age time.Duration) (answer api.InputNoted, err error) {
	node := l.tunnel.agent.at(l.node)
	defer node.http.CloseIdleConnections()
	ctx, cancel := stall.WithHTTPTimeout(ctx, explainTimeout)
	defer cancel()

	report := api.InputReport{Service: l.tunnel.service, Age: api.Seconds(age)}
	err = node.do(ctx, http.MethodPost, api.PathInput, report, &answer)
	if errors.Is(err, context.DeadlineExceeded) {
		err = unreachable(l.node, errors.New("the request timed out"))
	}
	return answer, err
}

// run reports new input until ctx is done or the session has ended. The node knows of input at the time reported.
func (r *inputReports) run(ctx context.Context, link inputLink, reported time.Time, idleTimeout time.Duration) {
	trouble := outage{
		began: "your activity on this computer isn't reaching the agent, so your session may time out",
		ended: "your activity on this computer is reaching the agent again",
	}

	for wait.For(ctx, inputPause(idleTimeout, time.Since(reported), trouble.failures > 0)) {
		input := link.lastInput(ctx)
		if input.Sub(reported) < inputJitter {
			continue
		}

		answer, err := link.report(ctx, time.Since(input))
		if !trouble.note(ctx, err, r.tell) {
			return
		}
		if err == nil {
			reported = input
			idleTimeout = answer.IdleTimeout.Duration() // an extension can change it
		}
	}
}

// inputPause returns the time until the next look. Quiet is the age of the last reported input.
func inputPause(idleTimeout, quiet time.Duration, failed bool) time.Duration {
	pause := keepActivePause(idleTimeout, failed)
	usual := keepActivePause(idleTimeout, false)

	switch left := idleTimeout - quiet; {
	case idleTimeout == 0 || left >= 2*usual:
		return pause
	case left > -usual:
		return min(pause, nearEndPause)
	}
	return min(pause, overduePause) // the end has been put off by an unknown time
}
