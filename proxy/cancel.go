// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// A database goes on with a statement when its client is gone, and no later kill could reach it. So whenever a relay
// ends while statements run, the proxy cancels them:
//
//	stop the client's bytes, keep the upstream's socket -> order the goodbye -> cancel -> reset the upstream's socket
//
// If the client has broken the connection and the cancel fails, the connection stays with its session until the server
// has finished. A kill then still reports the statements. See also lostconnector.go.

// maxCancels limits the cancels of one service at the same time.
const maxCancels = 32

var errOtherCancels = errors.New("the upstream does not answer other cancels")

// cancellation is the cancel at the end of a relay.
type cancellation struct {
	once    sync.Once
	running int
	proceed func()        // lets the cancel begin: the server's reaction can no longer come before the goodbye
	hurry   func()        // the agent ends the connection, so nothing waits for the server to finish
	done    chan struct{} // closed when the upstream's socket is reset, and result is set
	result  session.Statements
	work    sync.WaitGroup // a slow cancel goes on after done
	giveUp  func()         // ends that work

	kept  <-chan struct{} // closed when no kill needs to report the statements any more: see keepUncancelled
	letGo func()          // closes kept
}

// wait waits until the upstream's socket is reset, if a statement was running.
func (x *cancellation) wait() {
	if x.running > 0 {
		<-x.done
	}
}

// finish waits for the end of a slow cancel.
func (x *cancellation) finish() {
	if x.running > 0 {
		x.work.Wait()
		x.giveUp()
	}
}

var _ session.Canceller = (*conn)(nil)

// Cancel implements session.Canceller.
func (c *conn) Cancel(done func(session.Statements)) int {
	x := c.prepareCancel()
	if x == nil {
		return 0
	}
	x.hurry()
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

// cancelNow is cancelAtEnd for a connection that the agent ends. Why may be nil.
func (c *conn) cancelNow(why error) {
	x := c.prepareCancel()
	if x == nil {
		return
	}
	x.hurry()
	x.proceed()
	if _, withSession := errors.AsType[*session.EndedError](why); withSession {
		x.letGo()
	}
}

// cancelAtStop is cancelNow for an agent that stops.
func (c *conn) cancelAtStop() {
	if x := c.prepareCancel(); x != nil {
		x.letGo()
		time.AfterFunc(lastCancelsTime, x.giveUp)
	}
	c.cancelNow(nil)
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
	patient, hurry := context.WithCancel(context.Background())
	wanted, giveUp := context.WithTimeout(context.Background(), lostConnectorTime)
	kept, letGo := context.WithCancel(wanted)
	x.proceed, x.hurry, x.done = proceed, hurry, make(chan struct{})
	x.giveUp, x.kept, x.letGo = giveUp, kept.Done(), letGo
	var once sync.Once
	report := func(result session.Statements) {
		once.Do(func() {
			if result.MayRun > 0 && server.awaitEnd(patient) {
				result.MayRun = 0
			}
			server.Disconnect()
			if !r.repeatLostReset() {
				result = session.Statements{MayRun: x.running}
			}
			x.result = result
			close(x.done)
		})
	}
	failed := session.Statements{MayRun: x.running}
	began := time.Now()
	late := time.AfterFunc(session.CancelTimeout, func() { report(failed) })
	x.work.Go(func() {
		defer late.Stop()
		<-ordered.Done()
		cancelled, err := r.deliverCancel(wanted, cancel, server)
		if delivered(err) {
			letGo()
		}
		attrs := []any{"session", r.record.Session(), "service", r.service.Name, "connection", r.id}
		if err != nil {
			r.proxy.log.Warn("statements may still run",
				append(attrs, "statements", x.running, "after", time.Since(began), "error", err)...)
			report(failed)
			return
		}
		if cancelled > 0 {
			r.proxy.log.Info("statements cancelled", append(attrs, "statements", cancelled)...)
		}
		report(session.Statements{Cancelled: cancelled})
	})
}

func (r *relay) runCancel(ctx context.Context, cancel wire.Cancel, server wire.Server) (cancelled int, err error) {
	defer r.recoverTo(&err)
	timeout := max(r.service.Upstream.Timeout, session.CancelTimeout)
	select {
	case r.service.cancels <- struct{}{}:
		defer func() { <-r.service.cancels }()
	case <-time.After(timeout):
		return 0, errOtherCancels
	case <-ctx.Done():
		return 0, errOtherCancels
	}
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	return cancel(ctx, server)
}

// dialSameServer opens another connection to the address of c's upstream. Its name could lead to another server.
func (c *conn) dialSameServer(ctx context.Context) (wire.Conn, error) {
	server, err := c.dialAside(ctx, c.service, c, &c.owner)
	if err == nil && len(c.service.Accounts) > 0 {
		server.Present(c.certificateForCancel)
	}
	return server, err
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
