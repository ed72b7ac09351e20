// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy"
)

const (
	// reportInterval is how late the new process can learn of activity.
	reportInterval = 100 * time.Millisecond
	// payloadTurns is the number of reports in which each socket is asked once when it has last received payload.
	// That matters only for payload that the relay has not read.
	payloadTurns = 50
	maxReported  = 4096 // connections in one message
	// linger is how long a process without connections stays, for HTTP requests that are on their way.
	linger = 2 * time.Second
	// gatherOrders is how long a cancel waits for the orders for other connections, so that it can take its turn.
	gatherOrders = 20 * time.Millisecond
)

// successor is the newest process, as an old one sees it. It is safe for concurrent use.
type successor struct {
	owner *Switch
	link  *link
	stop  chan struct{} // has room for one: the process must end
	busy  atomic.Int32  // HTTP requests that it is answering
	used  atomic.Bool   // it has answered one since the last look

	keptLocks sync.Map // by the ID of a connection: the func() that frees them

	mu          sync.Mutex
	conns       map[uint64]*reported
	requests    map[uint64]*authz.OpenRequest
	requestIDs  map[*authz.OpenRequest]uint64
	lastRequest uint64
}

// reported is a connection of this process that has a stand-in.
type reported struct {
	*session.Connection
	late bool     // the new process has registered it
	last activity // that it knows
}

func newSuccessor(s *Switch, l *link) *successor {
	return &successor{owner: s, link: l, stop: make(chan struct{}, 1), conns: map[uint64]*reported{},
		requests: map[uint64]*authz.OpenRequest{}, requestIDs: map[*authz.OpenRequest]uint64{}}
}

// describe returns this process with those of the connections that it relays itself.
func (n *successor) describe(conns []*session.Connection, requests []*authz.OpenRequest) process {
	cfg := &n.owner.cfg
	p := process{PID: os.Getpid(), Version: cfg.Version, Since: cfg.Clock.Boot()}
	for _, c := range conns {
		if _, older := c.Relay.(*standIn); !older {
			m := describe(c)
			m.EngineEnds = cfg.Authorizer.EngineEnds(c)
			m.Announced, m.Activity = true, n.activityOf(c, true)
			n.conns[c.ID], p.Connections = &reported{Connection: c, last: m.Activity}, append(p.Connections, m)
		}
	}
	for _, r := range requests {
		p.Requests = append(p.Requests, n.addRequest(r))
	}
	return p
}

func (n *successor) activityOf(c *session.Connection, askSockets bool) activity {
	a := activity{ID: c.ID, State: c.Activity.State(), Name: n.owner.proxy.CancelNameOf(c)}
	if last := c.Activity.LastPayload; last != nil && askSockets {
		a.Payload = [2]session.Instant{last(session.ClientLeg), last(session.UpstreamLeg)}
	}
	return a
}

// call waits as long as it takes: the privileged process ends all processes if the newest one hangs.
func (n *successor) call(k kind, value, into any, sockets ...syscall.Conn) error {
	if err := n.link.call(context.Background(), k, value, into, sockets...); err != nil {
		return fmt.Errorf("ask the new process: %w", err)
	}
	return nil
}

func (n *successor) tell(k kind, value any) {
	if err := n.link.tell(k, value); err != nil {
		n.link.close(err) // Relay returns
	}
}

func (n *successor) register(c *session.Connection, client, server *net.TCPConn) error {
	cfg := &n.owner.cfg
	if c.Activity.Now = cfg.Clock.Coarse; cfg.Kernel != nil {
		c.PermitGoodbye, c.HoldUpstream = cfg.Kernel.Goodbye, cfg.Kernel.HoldUpstream
		c.RenewHold = cfg.Kernel.RenewHold
	}
	n.mu.Lock()
	n.conns[c.ID] = &reported{Connection: c, late: true} // an order can overtake the reply
	n.mu.Unlock()
	var a registered
	if err := cmp.Or(n.call(kindRegister, describe(c), &a, client, server), a.Err.err()); err != nil {
		n.forget(c)
		return err
	}
	c.Client, c.Upstream, c.Deadline, c.Activity.Both = a.Client, a.Upstream, a.Deadline, a.Both
	return nil
}

func (n *successor) registerUpstream(u upstream, server *net.TCPConn) (session.Socket, error) {
	var a registered
	err := n.call(kindUpstream, u, &a, server)
	return a.Upstream, cmp.Or(err, a.Err.err())
}

func (n *successor) hasRegistered(c *session.Connection) bool {
	r := n.find(c.ID)
	return r != nil && r.late
}

func (n *successor) find(id uint64) *reported {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.conns[id]
}

func (n *successor) forget(c *session.Connection) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c.ID)
}

func (n *successor) release(c *session.Connection, reason session.Reason, err error) {
	n.forget(c)
	n.tell(kindClosed, closed{activity{ID: c.ID, State: c.Activity.State()}, cmp.Or(c.Cause(), reason), faultOf(err),
		c.Interrupted()})
}

func (n *successor) addRequest(r *authz.OpenRequest) request {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastRequest++
	n.requests[n.lastRequest], n.requestIDs[r] = r, n.lastRequest
	return describeOpen(n.lastRequest, r)
}

func (n *successor) beginRequest(r *authz.OpenRequest) error {
	var a decision
	err := cmp.Or(n.call(kindBeginRequest, n.addRequest(r), &a), a.Err.err())
	if err != nil {
		n.finishRequest(r)
	}
	return err
}

func (n *successor) finishRequest(r *authz.OpenRequest) {
	n.mu.Lock()
	id, known := n.requestIDs[r]
	delete(n.requestIDs, r)
	delete(n.requests, id)
	n.mu.Unlock()
	if known {
		n.tell(kindFinishRequest, id)
	}
}

// Relay serves the new process after Complete. It returns nil when this process has no more work, is told to end, or
// ctx is done. The caller must then end all connections, and call Flush.
func (s *Switch) Relay(ctx context.Context) error {
	n := s.next.Load()
	go func() {
		n.link.close(n.link.serve(n.obey))
		for id := range n.keptLocks.Range {
			n.freeLocks(id.(uint64))
		}
	}()
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for turn, quiet := uint64(0), time.Duration(0); quiet < linger; turn++ {
		select {
		case <-ctx.Done():
			return nil
		case <-n.stop:
			return nil
		case <-n.link.closed:
			return fmt.Errorf("the process that holds the sessions is gone: %w", n.link.err)
		case <-tick.C:
		}
		n.report(turn)
		if quiet += reportInterval; s.proxy.Connections() > 0 || n.busy.Load() > 0 || n.used.Swap(false) {
			quiet = 0
		}
	}
	return nil
}

// Flush waits a moment until the new process has got the last messages of this one.
func (s *Switch) Flush() {
	if n := s.next.Load(); n != nil {
		_ = n.link.conn.SetWriteDeadline(time.Now().Add(time.Second)) // fails on a closed link only
		_ = n.link.flush()                                            // the new process notices what is missing
	}
}

// report sends the activity that the new process does not know.
func (n *successor) report(turn uint64) {
	n.mu.Lock()
	all := make([]*reported, 0, len(n.conns))
	for _, r := range n.conns {
		all = append(all, r)
	}
	n.mu.Unlock()
	var news []activity
	for i, r := range all {
		a := n.activityOf(r.Connection, r.ID%payloadTurns == turn%payloadTurns)
		for leg, at := range a.Payload {
			if at.Sub(r.last.Payload[leg]) < reportInterval { // the kernel's answers vary by some milliseconds
				a.Payload[leg] = r.last.Payload[leg]
			}
		}
		if a != r.last {
			r.last, news = a, append(news, a)
		}
		if len(news) == maxReported || len(news) > 0 && i == len(all)-1 {
			n.tell(kindActivity, news)
			news = news[:0]
		}
	}
}

// obey carries out an order of the new process.
func (n *successor) obey(f *frame) error {
	switch f.kind {
	case kindEnd:
		return with(f, func(o order) { n.end(f.id, o) })
	case kindAbort:
		return with(f, func(id uint64) {
			if r := n.find(id); r != nil {
				r.Relay.Abort()
			}
		})
	case kindFreeLocks:
		return with(f, n.freeLocks)
	case kindDeadline:
		return with(f, n.moveDeadline)
	case kindEndRequest:
		return with(f, n.endRequest)
	case kindCancel:
		return with(f, func(name proxy.CancelName) {
			go func(id uint64) { n.reply(id, decision{Err: faultOf(n.owner.proxy.ForwardCancel(name))}) }(f.id)
		})
	case kindAccounts:
		return with(f, n.owner.proxy.UseCancelAccounts)
	case kindStop:
		wait.Wake(n.stop)
		return nil
	}
	return fmt.Errorf("message %d: %w", f.kind, errors.ErrUnsupported)
}

// with calls use with the body of a frame.
func with[T any](f *frame, use func(T)) error {
	var value T
	err := f.decode(&value)
	if err == nil {
		use(value)
	}
	return err
}

func (n *successor) reply(id uint64, value any) {
	_ = n.link.send(kindReply, id, value) // Relay notices the end of the link
}

// end cancels the statements of a connection, and tells its client why it ends.
func (n *successor) end(id uint64, o order) {
	b := begun{Patient: true}
	if c := n.find(o.Connection); c != nil && o.Why != nil {
		if c.Database {
			time.AfterFunc(gatherOrders, n.owner.cfg.Terminator.Statements.Turns.Expect())
		}
		if relay, ok := c.Relay.(session.Canceller); ok {
			b.Running = relay.Cancel(func(s session.Statements) { n.reply(id, progress{Cancelled: &s}) })
			b.Listens = statements.Listens(c.Relay)
		}
		if waiter, ok := c.Relay.(statements.LockWaiter); ok && b.Running > 0 {
			waiter.AfterCancel(func() { n.reply(id, progress{Accepted: true}) })
		}
		if holder, ok := c.Relay.(statements.LockHolder); ok && b.Running == 0 {
			b.InTransaction = holder.InTransaction()
			b.KeepsLocks = n.keepLocks(c.ID, holder)
		}
		b.Tells = c.Relay.Goodbye(o.Why, func(told bool) { n.reply(id, progress{Goodbye: &goodbye{told, c.Interrupted()}}) })
	}
	n.reply(id, progress{Begun: &b})
}

func (n *successor) keepLocks(connection uint64, holder statements.LockHolder) bool {
	free := holder.KeepLocks()
	if free != nil {
		n.keptLocks.Store(connection, free)
	}
	return free != nil
}

func (n *successor) freeLocks(connection uint64) {
	if free, kept := n.keptLocks.LoadAndDelete(connection); kept {
		free.(func())()
	}
}

func (n *successor) moveDeadline(d deadline) {
	if c := n.find(d.Connection); c != nil {
		_ = n.owner.cfg.Terminator.MoveSockets(c.Connection, d.At) // it fails if the connection has ended
	}
}

func (n *successor) endRequest(id uint64) {
	n.mu.Lock()
	r := n.requests[id]
	n.mu.Unlock()
	if r != nil {
		r.End()
	}
}
