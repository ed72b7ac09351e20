// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Both ends of a stream send a stamp every interval. A stamp contains the value of CLOCK_BOOTTIME at its sending.
const (
	stampSize = 64 // bytes
	interval  = 10 * time.Millisecond
)

// end is one end of a stream.
type end struct {
	received atomic.Uint64   // received bytes
	latest   session.Instant // latest stamp received; valid after closed
	closed   session.Instant // time when this end saw the end of the connection
}

// pump sends and receives stamps on conn until it ends.
func (e *end) pump(conn net.Conn) {
	var sender sync.WaitGroup
	sender.Go(func() { send(conn) })
	for e.receive(conn) == nil {
	}
	e.closed = hostclock.Clock{}.Boot()
	_ = conn.Close() // it has ended
	sender.Wait()
}

// receive reads one stamp.
func (e *end) receive(conn net.Conn) error {
	var buf [stampSize]byte
	if _, err := io.ReadFull(conn, buf[:]); err != nil {
		return err
	}
	e.received.Add(stampSize)
	e.latest = max(e.latest, session.Instant(binary.LittleEndian.Uint64(buf[:])))
	return nil
}

func send(conn net.Conn) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	buf := make([]byte, stampSize)
	for range tick.C {
		binary.LittleEndian.PutUint64(buf, uint64(hostclock.Clock{}.Boot()))
		if _, err := conn.Write(buf); err != nil {
			return
		}
	}
}

// upstream is the service behind the agent. It streams to each client until the connection ends.
type upstream struct {
	listener net.Listener

	mu   sync.Mutex
	ends []*end // ends in the current round
	live sync.WaitGroup
}

// listen opens a free port at an address of a host. host can be nil for this host.
func listen(host *network.Host, addr string) (net.Listener, error) {
	if host != nil {
		return host.Listen(net.JoinHostPort(addr, "0"))
	}
	return net.Listen("tcp", net.JoinHostPort(addr, "0"))
}

// newUpstream listens on an address of a host. host can be nil for this host.
func newUpstream(host *network.Host, addr string) (*upstream, error) {
	l, err := listen(host, addr)
	if err != nil {
		return nil, fmt.Errorf("stream service: %w", err)
	}
	return &upstream{listener: l}, nil
}

func (u *upstream) addr() string { return u.listener.Addr().String() }

// run serves until ctx is done.
func (u *upstream) run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = u.listener.Close() }) // ends Accept
	defer stop()
	for {
		conn, err := u.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("stream service: %w", err)
		}
		e := &end{}
		u.mu.Lock()
		u.ends = append(u.ends, e)
		u.mu.Unlock()
		u.live.Go(func() { e.pump(conn) })
	}
}

// take removes and returns the ends of the last round.
func (u *upstream) take() []*end {
	u.live.Wait()
	u.mu.Lock()
	defer u.mu.Unlock()
	ends := u.ends
	u.ends = nil
	return ends
}

// streams has the clients' ends of a round.
type streams struct {
	ends []*end
	live sync.WaitGroup
}

// open opens n streams and waits for a stamp on each. In TLS 1.3 a successful handshake does not show that the server accepted the client.
func open(ctx context.Context, n int, addr string, config *tls.Config) (*streams, error) {
	s := &streams{ends: make([]*end, n)}
	conns := make([]net.Conn, n)
	group, ctx := errgroup.WithContext(ctx)
	for i := range n {
		s.ends[i] = &end{}
		group.Go(func() (err error) {
			d := tls.Dialer{Config: config}
			if conns[i], err = d.DialContext(ctx, "tcp", addr); err != nil {
				return err
			}
			defer context.AfterFunc(ctx, func() { _ = conns[i].Close() })() // after an error of another stream
			return s.ends[i].receive(conns[i])
		})
	}
	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("open streams: %w", err)
	}
	for i, conn := range conns {
		s.live.Go(func() { s.ends[i].pump(conn) })
	}
	return s, nil
}

func (s *streams) received() (bytes uint64) {
	for _, e := range s.ends {
		bytes += e.received.Load()
	}
	return bytes
}

// verdict summarizes one side of a round.
type verdict struct {
	ended         int
	after         int // received stamps that were sent after the deadline
	p50, p99, max time.Duration
}

// judge evaluates the received stamps and the times when the ends saw the end.
func judge(ends []*end, deadline session.Instant) verdict {
	var late []time.Duration
	v := verdict{ended: len(ends)}
	for _, e := range ends {
		late = append(late, e.closed.Sub(deadline))
		if e.latest > deadline {
			v.after++
		}
	}
	slices.Sort(late)
	if n := len(late); n > 0 {
		v.p50, v.p99, v.max = late[n/2], late[min(n-1, n*99/100)], late[n-1]
	}
	return v
}
