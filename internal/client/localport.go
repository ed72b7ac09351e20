// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// localPort connects programs with one service. It is the port of `curfew up`, and that of `curfew connect`.
type localPort struct {
	portConfig
	listeners []*drainingListener
	service   atomic.Pointer[api.Service] // as the agent has last described it
	closing   sync.Once
}

// portConfig says how a localPort serves.
type portConfig struct {
	agent       *Agent
	owner       portOwner
	delivery    *delivery
	allowOthers bool          // the user asked to serve all users; otherwise the port is private
	input       *inputReports // not used with allowOthers, because this computer knows nothing of other users
	inUse       *servicesInUse
}

// portOwner decides which key a port uses, and what the end of a connection means. It must be safe for concurrent use.
type portOwner interface {
	// signedIn returns the agent with the key for a new connection.
	signedIn() (*Agent, error)
	// report gets the result of each connection. The agent has the key of that connection, or is nil.
	report(*Agent, error)
}

// newLocalPort takes over the listeners. When ended is closed, the caller must call drain.
func newLocalPort(cfg portConfig, service api.Service, ended <-chan struct{}, listeners []net.Listener) *localPort {
	p := &localPort{portConfig: cfg}
	p.service.Store(&service)
	if cfg.allowOthers {
		p.input = nil
	}

	for _, l := range listeners {
		if !checksByList && !cfg.allowOthers {
			holdClosedSockets(l)
		}
		p.listeners = append(p.listeners, newDrainingListener(l, ended))
	}
	return p
}

// address returns the host:port of the first listener.
func (p *localPort) address() string { return p.listeners[0].Addr().String() }

// drain lets serve accept the connections that wait, and no others.
func (p *localPort) drain() {
	for _, l := range p.listeners {
		l.drain()
	}
}

// close closes the listeners. The connections go on. When it returns, the port is free, even if another goroutine has
// begun to close it.
func (p *localPort) close() {
	p.closing.Do(func() {
		for _, l := range p.listeners {
			_ = l.Close() // it may be closed already
		}
	})
}

// serve returns when the listeners are closed, and the connections have ended. The end of ctx brings about both. The
// error is that of a listener which has failed.
func (p *localPort) serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, p.close)()

	var working sync.WaitGroup
	failures := make([]error, len(p.listeners))
	for i, l := range p.listeners {
		working.Go(func() { failures[i] = p.accept(ctx, l, &working) })
	}

	working.Wait()
	return errors.Join(failures...)
}

func (p *localPort) accept(ctx context.Context, l *drainingListener, working *sync.WaitGroup) error {
	for {
		local, err := l.Accept()
		_, isSystemError := errors.AsType[syscall.Errno](err)
		switch {
		case err == nil:
			p.admit(ctx, local, working)
		case errors.Is(err, errDrained) || ctx.Err() != nil || isClosed(l.ended):
			return nil
		case isSystemError: // such as too many open files
			p.owner.report(nil, err)
			time.Sleep(time.Second)
		default:
			p.close()
			return fmt.Errorf("accept: %w", err)
		}
	}
}

// admit must run in the goroutine that has accepted the connection: see ownerCheck.
func (p *localPort) admit(ctx context.Context, local net.Conn, working *sync.WaitGroup) {
	service := *p.service.Load()
	checkOwner := ownerCheck(ctx, local, service, !p.allowOthers)
	accepted := time.Now()

	working.Go(func() {
		if err := cmp.Or(checkOwner(), p.agent.checkRedirect(local, service.Name)); err != nil {
			p.delivery.notServed(newLocalConn(local), err)
			p.owner.report(nil, err)
			resetNow(local)
			return
		}

		p.delivery.connected(accepted)
		p.connect(ctx, service, local)
	})
}

// connect connects a program with the service, until one of the two ends. It closes local.
func (p *localPort) connect(ctx context.Context, service api.Service, local net.Conn) {
	signedIn, err := p.owner.signedIn()
	if err != nil {
		refused := newLocalConn(local)
		p.delivery.notServed(refused, err)
		p.owner.report(nil, err)
		p.agent.refuse(ctx, refused, service.Protocol, err)
		return
	}

	p.inUse.add(service.Name, 1)
	defer p.inUse.add(service.Name, -1)

	tunnel := &Tunnel{agent: signedIn, settings: service, service: service.Name, input: p.input}
	p.owner.report(signedIn, tunnel.serveOne(ctx, local, p.delivery))
}
