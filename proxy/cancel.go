// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// A database goes on with a statement when its client is gone, and no later kill could reach it. So whenever a relay
// ends while statements run, the proxy cancels them:
//
//	stop the client's bytes, keep the upstream's socket -> order the goodbye -> cancel -> reset the upstream's socket

// maxCancels limits the cancels of one service at the same time.
const maxCancels = 32

// cancellation is the cancel at the end of a relay.
type cancellation struct {
	once    sync.Once
	running int
	proceed func()        // lets the cancel begin: the server's reaction can no longer come before the goodbye
	done    chan struct{} // closed when the upstream's socket is reset, and result is set
	result  session.Statements
	work    sync.WaitGroup // a slow cancel goes on after done
}

// wait waits until the upstream's socket is reset, if a statement was running.
func (x *cancellation) wait() {
	if x.running > 0 {
		<-x.done
	}
}

var _ session.Canceller = (*conn)(nil)

// Cancel implements session.Canceller.
func (c *conn) Cancel(done func(session.Statements)) int {
	x := c.prepareCancel()
	if x == nil {
		return 0
	}
	go func() {
		x.wait()
		done(x.result)
	}()
	return x.running
}

// cancelAtEnd begins to cancel the running statements, and reports whether there are any. Call it before the
// upstream's socket is closed. It does not block, and may be called more than once.
func (c *conn) cancelAtEnd() bool {
	x := c.prepareCancel()
	if x != nil {
		x.proceed()
	}
	return x != nil
}

// prepareCancel returns nil if no statement runs.
func (c *conn) prepareCancel() *cancellation {
	c.mu.Lock()
	r := c.started
	c.mu.Unlock()
	if r == nil || r.talk == nil {
		return nil
	}
	x := &r.cancellation
	x.once.Do(func() {
		var cancel wire.Cancel
		if x.running, cancel = r.talk.running(); x.running > 0 {
			r.startCancel(cancel)
		}
	})
	if x.running == 0 {
		return nil
	}
	return x
}

func (r *relay) startCancel(cancel wire.Cancel) {
	x, server := &r.cancellation, r.holdUpstream()
	ordered, proceed := context.WithTimeout(context.Background(), session.CancelTimeout)
	x.proceed, x.done = proceed, make(chan struct{})
	var once sync.Once
	report := func(result session.Statements) {
		once.Do(func() {
			server.Disconnect()
			x.result = result
			close(x.done)
		})
	}
	failed := session.Statements{MayRun: x.running}
	late := time.AfterFunc(session.CancelTimeout, func() { report(failed) })
	x.work.Go(func() {
		defer late.Stop()
		<-ordered.Done()
		cancelled, err := r.runCancel(cancel, server)
		attrs := []any{"session", r.record.Session(), "service", r.service.Name, "connection", r.id}
		if err != nil {
			r.proxy.log.Warn("statements may still run", append(attrs, "statements", x.running, "error", err)...)
			report(failed)
			return
		}
		if cancelled > 0 {
			r.proxy.log.Info("statements cancelled", append(attrs, "statements", cancelled)...)
		}
		report(session.Statements{Cancelled: cancelled})
	})
}

func (r *relay) runCancel(cancel wire.Cancel, server wire.Server) (cancelled int, err error) {
	defer r.recoverTo(&err)
	timeout := max(r.service.Upstream.Timeout, session.CancelTimeout)
	select {
	case r.service.cancels <- struct{}{}:
		defer func() { <-r.service.cancels }()
	case <-time.After(timeout):
		return 0, errors.New("the upstream does not answer other cancels")
	}
	ctx, stop := context.WithTimeout(context.Background(), timeout)
	defer stop()
	return cancel(ctx, server)
}

// heldUpstream implements wire.Server.
type heldUpstream struct {
	conn       *conn
	disconnect func() bool
}

func (h heldUpstream) Dial(ctx context.Context) (wire.Conn, error) { return h.conn.dialSameServer(ctx) }
func (h heldUpstream) Disconnect() bool                            { return h.disconnect() }

// holdUpstream keeps the upstream's socket open until Disconnect, also when the relay closes its own descriptor.
func (r *relay) holdUpstream() heldUpstream {
	fd, err := r.dupUpstream()
	if hold := r.record.HoldUpstream; err == nil && hold != nil {
		_ = hold(fd) // Disconnect notices if a sweep was faster
	}
	var once sync.Once
	return heldUpstream{r.conn, func() (wasOpen bool) {
		once.Do(func() {
			if err == nil {
				info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
				wasOpen = err == nil && info.State != unix.BPF_TCP_CLOSE
				disconnect(fd)
				unix.Close(fd)
			}
		})
		return wasOpen
	}}
}

func (r *relay) dupUpstream() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.flow
	if f == nil {
		return dup(r.upstreamLeg)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return 0, net.ErrClosed
	}
	return unix.FcntlInt(uintptr(f.ends[upstreamEnd].fd), unix.F_DUPFD_CLOEXEC, 0)
}

// dialSameServer opens another connection to the address of c's upstream. Its name could lead to another server.
func (c *conn) dialSameServer(ctx context.Context) (wire.Conn, error) {
	return c.dialAside(ctx, &c.service.Upstream, c.upstream.RemoteAddr().String(), c.session)
}

// publish adds the name by which a client cancels statements of c to Proxy.names, until c ends. Call it at most once.
func (c *conn) publish(name, value any) {
	if _, taken := c.proxy.names.LoadOrStore(name, value); !taken {
		c.name.Store(name)
	}
}

func (c *conn) unpublish() {
	if name := c.name.Load(); name != nil {
		c.proxy.names.Delete(name)
	}
}
