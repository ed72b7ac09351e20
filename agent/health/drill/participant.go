// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// openTimeout is how long a node may take to learn of a session, and to open its stream.
	openTimeout = 3 * time.Second
	// endTimeout is how long a stream may outlast its end. A kill is verified after a second at most.
	endTimeout = 3 * time.Second
	// maxAge ends a stream whose leader has gone.
	maxAge = 20 * time.Second
	// maxStreams limits what other nodes can make this one do at a time.
	maxStreams = 64
)

// question is what the leader asks each node, in JSON. The answer is an api.DrilledStream.
type question struct {
	Session session.ID `json:"session"`
	// Kill means that the session is killed. Otherwise it runs into its deadline.
	Kill bool `json:"kill,omitempty"`
	// Report asks how the stream has ended. Otherwise the node opens it.
	Report bool `json:"report,omitempty"`
	// Killed is when the kill began, by the clock of the session's origin.
	Killed session.OriginTime `json:"killed,omitzero"`
}

// disturbance is an error that says nothing about the end of connections. An upgrade or a "kill --all" can cause it.
type disturbance struct{ error }

// ParticipantConfig is what a Participant needs.
type ParticipantConfig struct {
	Table *session.Table
	Clock session.Clock
	// Timebase converts the clocks of other nodes. It is nil without a cluster.
	Timebase session.Timebase
	// Ready returns an error while this node accepts no users.
	Ready func() error
	// Serve is proxy.Proxy.ServeDrill. It must be set before Ready returns nil.
	Serve func(client *net.TCPConn, s session.Session, upstream netip.AddrPort) error
	// TestGate returns bpf.ErrGateOpen if the gate lets payload through. It is nil with enforcement in user space.
	TestGate func() error
}

// Participant does this node's part in the drills of all nodes. It is safe for concurrent use.
type Participant struct {
	ParticipantConfig

	testing  sync.Mutex // held during TestGate
	gateOpen atomic.Bool

	mu    sync.Mutex
	parts map[session.ID]*part
}

// part is this node's share of one session of a drill.
type part struct {
	outcome chan terminator.Outcome // has room for one: the session has ended
	refusal chan error              // has room for one: the proxy has refused the stream

	// open sets these before it closes opened. Stream is nil after a failure.
	opened   chan struct{}
	stream   *stream
	deadline session.Instant
}

// NewParticipant returns a Participant.
func NewParticipant(c ParticipantConfig) *Participant {
	return &Participant{ParticipantConfig: c, parts: map[session.ID]*part{}}
}

// GateOpen reports whether the last drill has got payload through the gate of this node.
func (p *Participant) GateOpen() bool { return p.gateOpen.Load() }

// answer answers the leader of a drill, which may be this node.
func (p *Participant) answer(ctx context.Context, _ roster.ID, q question) (api.DrilledStream, error) {
	var answer api.DrilledStream
	var err error
	if q.Report {
		answer, err = p.report(ctx, q)
	} else {
		err = p.open(ctx, q)
	}

	answer.GateOpen = p.GateOpen()
	if err != nil {
		answer.Error = err.Error()
		answer.Disturbed = errors.As(err, new(disturbance))
	}
	return answer, nil
}

// open returns when the stream of a session flows.
func (p *Participant) open(ctx context.Context, q question) (err error) {
	if err := p.Ready(); err != nil {
		return disturbance{err}
	}

	own, err := p.add(q.Session)
	if err != nil {
		return err
	}
	defer func() {
		close(own.opened)
		if err != nil {
			p.discard(q.Session)
		}
	}()

	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	s, err := p.awaitSession(ctx, q.Session)
	if err != nil {
		return err
	}
	own.deadline = s.Until

	if q.Kill {
		if err := p.testGate(); err != nil {
			return err
		}
	}

	own.stream, err = openStream(ctx, p.Clock, func(client *net.TCPConn, upstream netip.AddrPort) error {
		return p.Serve(client, s, upstream)
	})
	if err != nil {
		return own.explain(err)
	}

	var delay time.Duration
	if !q.Kill {
		delay = s.Until.Sub(p.Clock.Boot()) - lead
	}
	own.stream.flow(delay)
	return nil
}

// explain returns the reason of the proxy for a stream that has failed, if it has given one.
func (own *part) explain(err error) error {
	select {
	case err = <-own.refusal:
	default:
	}
	return disturbance{fmt.Errorf("open a stream: %w", err)}
}

// awaitSession waits until the session of the leader has reached this node.
func (p *Participant) awaitSession(ctx context.Context, id session.ID) (session.Session, error) {
	for {
		s, err := p.Table.ByID(id)
		if ended, ok := errors.AsType[*session.EndedError](err); ok && !ended.End.Reason.Timeout() {
			return s, disturbance{err}
		}
		if !errors.Is(err, session.ErrNotFound) {
			return s, err
		}

		if !wait.For(ctx, 5*time.Millisecond) {
			return s, errors.New("the drill's session didn't reach this node")
		}
	}
}

// testGate tests the gate alone. A stream would rarely show a gate that is open, because the relay stops at once.
func (p *Participant) testGate() error {
	if p.TestGate == nil {
		return nil
	}

	p.testing.Lock()
	defer p.testing.Unlock()

	err := p.TestGate()
	open := errors.Is(err, bpf.ErrGateOpen)
	if err != nil && !open {
		return err
	}
	p.gateOpen.Store(open)
	return nil
}

// report waits for the end of a stream, and measures it.
func (p *Participant) report(ctx context.Context, q question) (figures api.DrilledStream, err error) {
	own := p.find(q.Session)
	if own == nil {
		return figures, disturbance{errors.New("the stream is gone because the agent restarted or the drill took too long")}
	}
	defer p.discard(q.Session)

	<-own.opened
	if own.stream == nil {
		return figures, errBroken
	}

	patience := endTimeout
	if !q.Kill {
		patience += max(0, own.deadline.Sub(p.Clock.Boot()))
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	out, err := own.awaitEnd(ctx)
	if err != nil {
		return figures, err
	}

	s := &out.Ending.Session
	if q.Kill {
		figures = own.stream.measure(min(p.local(s.Origin, q.Killed), out.Shut), out.Shut)
	} else { // a better estimate of the leader's clock can have moved the deadline
		figures = own.stream.measure(min(s.Until, own.deadline), max(s.Until, own.deadline))
	}
	figures.Verified = out.Verified
	figures.Layers = out.Layers

	switch {
	case q.Kill && len(out.Ending.Conns) == 0:
		return figures, errBroken
	case out.Err != nil || !out.Verified:
		return figures, out.Err
	case q.Kill != (s.Ended.Reason == session.ReasonKilled):
		return figures, disturbance{fmt.Errorf("its session ended for another reason: %s", s.Ended.Reason)}
	}
	return figures, nil
}

// awaitEnd waits until the session has ended, and both ends of the stream have seen that.
func (own *part) awaitEnd(ctx context.Context) (out terminator.Outcome, err error) {
	select {
	case out = <-own.outcome:
	case <-ctx.Done():
		return out, errors.New("the session didn't end on that node")
	}

	select {
	case <-own.stream.over:
		return out, nil
	case <-ctx.Done():
		return out, errors.New("the stream outlived its session")
	}
}

// local converts a time of the leader. Without a comparison of the clocks, it returns the present.
func (p *Participant) local(origin session.Origin, at session.OriginTime) session.Instant {
	if p.Timebase == nil {
		return session.Instant(at)
	}
	if local, known := p.Timebase.Local(origin, at); known {
		return local
	}
	return p.Clock.Boot()
}

func (p *Participant) add(id session.ID) (*part, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.parts[id] != nil || len(p.parts) >= maxStreams {
		return nil, fmt.Errorf("too many concurrent drills: a node can take part in at most %d", maxStreams)
	}

	own := &part{outcome: make(chan terminator.Outcome, 1), refusal: make(chan error, 1), opened: make(chan struct{})}
	p.parts[id] = own
	time.AfterFunc(maxAge, func() { p.discard(id) })
	return own, nil
}

func (p *Participant) find(id session.ID) *part {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.parts[id]
}

// discard closes the stream of a session, if there is one.
func (p *Participant) discard(id session.ID) {
	p.mu.Lock()
	own := p.parts[id]
	delete(p.parts, id)
	p.mu.Unlock()

	if own == nil {
		return
	}
	<-own.opened
	if own.stream != nil {
		own.stream.close()
	}
}
