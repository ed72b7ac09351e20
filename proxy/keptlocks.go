// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A database frees the locks of a connection that ends. A statement that waits for them then commits faster than any
// cancel arrives. So the upstream's socket of an idle connection can stay open, while the rest of the connection ends as
// usual. The terminator decides for how long.

// keptLocks is such a socket.
type keptLocks struct {
	relay *relay
	fd    int
	until time.Time
	freed chan struct{}

	mu    sync.Mutex
	timer *time.Timer
}

// renew keeps the sweep from the socket. The kernel forgets that after a second, in case this process hangs.
func (k *keptLocks) renew() {
	if time.Now().After(k.until) {
		k.free()
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if wait.IsClosed(k.freed) {
		return
	}

	if renew := k.relay.record.RenewHold; renew != nil {
		_ = renew(k.fd) // if a sweep was faster, the locks are gone
	}
	k.timer = time.AfterFunc(min(watchInterval, time.Until(k.until)), k.renew)
}

// free resets the socket. Only the first call counts.
func (k *keptLocks) free() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if wait.IsClosed(k.freed) {
		return
	}

	if k.timer != nil {
		k.timer.Stop()
	}
	k.relay.resetUpstream(k.fd)
	k.relay.loan.giveBack()
	close(k.freed)
}

var _ statements.LockHolder = (*conn)(nil)

// InTransaction implements statements.LockHolder.
func (c *conn) InTransaction() (open bool) {
	if r := c.transactionalRelay(); r != nil {
		r.talk.askTransactional(func(t wire.Transactional) { open = t.InTransaction() })
	}
	return open
}

// KeepLocks implements statements.LockHolder.
func (c *conn) KeepLocks() (free func()) {
	r := c.transactionalRelay()
	if r == nil || c.prepareCancel() != nil {
		return nil
	}

	fd, err := r.borrowUpstream()
	if err != nil {
		return nil
	}

	kept := &keptLocks{relay: r, fd: fd, until: time.Now().Add(statements.MaxHold), freed: make(chan struct{})}
	if !r.kept.CompareAndSwap(nil, kept) { // the connection is ended for the second time
		r.loan.giveBack()
		return r.kept.Load().free
	}

	kept.renew()
	return kept.free
}

// transactionalRelay returns nil unless the connection is relayed to a server with transactions.
func (c *conn) transactionalRelay() *relay {
	c.mu.Lock()
	r := c.started
	c.mu.Unlock()

	if r == nil || r.talk == nil || !r.talk.askTransactional(func(wire.Transactional) {}) {
		return nil
	}
	return r
}

// keepsLocks reports whether the upstream's socket must be left to keptLocks.free.
func (c *conn) keepsLocks() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.started != nil && c.started.kept.Load() != nil
}

// awaitFreedLocks keeps the process from exiting, which would free them.
func (r *relay) awaitFreedLocks() {
	if kept := r.kept.Load(); kept != nil {
		<-kept.freed
	}
}

// keepLocksAtStop keeps the locks of idle connections until the statements of the others are cancelled. The caller must
// then abort all of them. It does not block.
func keepLocksAtStop(conns []*conn) {
	var cancels []*cancellation
	for _, c := range conns {
		if x := c.prepareCancel(); x != nil {
			cancels = append(cancels, x)
		}
	}
	if len(cancels) == 0 {
		return
	}

	var frees []func()
	for _, c := range conns {
		if free := c.KeepLocks(); free != nil {
			frees = append(frees, free)
		}
	}

	go func() {
		for _, x := range cancels {
			x.wait()
			<-x.server.turn.Passed()
		}
		for _, free := range frees {
			free()
		}
	}()
}
