// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// spareTimeout is how long a pool keeps more than one idle connection.
	spareTimeout = 5 * time.Second
	// busyTimeout is how long a request waits for a connection when the service is full.
	busyTimeout = 10 * time.Second
	// busyPoll is how often such a request checks whether another browser has left a place.
	busyPoll = 100 * time.Millisecond
)

// upstream is an HTTP/1.1 connection to the application.
type upstream struct {
	*http.ClientConn
	socket     *trimmingConn
	generation int       // of the pool when the dial began
	idleSince  time.Time // zero until the first response is complete
}

// pool has the upstream connections of one browser's connection. It is safe for concurrent use.
type pool struct {
	gateway Gateway
	relay   session.Relay
	freed   chan struct{} // has room for one: a connection was given back
	stopped context.Context
	stop    func()
	dials   sync.WaitGroup

	mu         sync.Mutex
	idle       []*upstream // the last one is the newest
	generation int         // retire increases it
	trimming   *time.Timer // calls trim; nil if there are no spare connections
}

func newPool(g Gateway, relay session.Relay) *pool {
	p := &pool{gateway: g, relay: relay, freed: make(chan struct{}, 1)}
	p.stopped, p.stop = context.WithCancel(context.Background())
	return p
}

// get returns a connection for one request. The caller must pass it to put. If fresh is true, it is a new one.
func (p *pool) get(ctx context.Context, fresh bool) (*upstream, error) {
	for start := time.Now(); ; {
		if up := p.takeIdle(); up != nil && !fresh {
			return up, nil
		} else if up != nil {
			up.Close() // the new one takes its place
		}
		up, err := p.dial(ctx)
		if !errors.Is(err, ErrBusy) || time.Since(start) > busyTimeout {
			return up, err
		}
		select {
		case <-p.freed:
		case <-time.After(busyPoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *pool) takeIdle() *upstream {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		last := len(p.idle) - 1
		up := p.idle[last]
		if p.idle = slices.Delete(p.idle, last, last+1); up.Err() == nil { // otherwise it is closed
			return up
		}
	}
	return nil
}

type socketKey struct{}

// clientConns speaks HTTP/1.1 on the socket in the context.
var clientConns = &http.Transport{
	DisableCompression: true, MaxResponseHeaderBytes: maxResponseHeader,
	DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return ctx.Value(socketKey{}).(net.Conn), nil
	},
}

func (p *pool) dial(ctx context.Context) (*upstream, error) {
	p.mu.Lock()
	up, err := &upstream{generation: p.generation}, p.stopped.Err()
	if err == nil {
		p.dials.Add(1)
	}
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	defer p.dials.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.stopped, cancel)()
	socket, err := p.gateway.Dial(ctx, p.relay)
	if err != nil {
		return nil, err
	}
	up.socket = newTrimmingConn(socket)
	ctx = context.WithValue(ctx, socketKey{}, up.socket)
	if up.ClientConn, err = clientConns.NewClientConn(ctx, "http", "application:80"); err != nil {
		socket.Close()
		return nil, err
	}
	return up, nil
}

// put takes a connection back. It closes one that must not or cannot serve another request.
func (p *pool) put(up *upstream, reusable bool) {
	if !reusable || up.Available() == 0 || !p.keep(up) {
		up.Close()
	}
	wait.Wake(p.freed)
}

func (p *pool) keep(up *upstream) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if up.generation != p.generation {
		return false
	}
	up.idleSince = time.Now()
	if p.idle = append(p.idle, up); len(p.idle) > 1 && p.trimming == nil {
		p.trimming = time.AfterFunc(spareTimeout, p.trim)
	}
	return true
}

// trim closes the connections that a burst of requests has left. The newest one stays.
func (p *pool) trim() {
	p.mu.Lock()
	n := 0
	for n < len(p.idle)-1 && time.Since(p.idle[n].idleSince) >= spareTimeout {
		n++
	}
	spare := slices.Clone(p.idle[:n])
	p.idle, p.trimming = slices.Delete(p.idle, 0, n), nil
	if len(p.idle) > 1 {
		p.trimming = time.AfterFunc(spareTimeout-time.Since(p.idle[0].idleSince), p.trim)
	}
	p.mu.Unlock()
	for _, up := range spare {
		up.Close()
	}
}

// retire closes the idle connections now, and the others after their requests.
func (p *pool) retire() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.generation++
	p.mu.Unlock()
	for _, up := range idle {
		up.Close()
	}
}

// stopDialing cancels all dials, and waits for them. Later dials fail.
func (p *pool) stopDialing() {
	p.mu.Lock()
	p.stop()
	p.mu.Unlock()
	p.dials.Wait()
}

func (p *pool) close() {
	p.stopDialing()
	p.retire()
}
