// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// lastCancelsTime is how long a proxy that stops waits for its cancels.
const lastCancelsTime = 4 * time.Second

// WindDown goes on accepting connections until none is left, or ctx is done. Then it closes the listeners. If ctx was
// done first, it closes the rest, and returns an error. Meanwhile, it closes idle connections to web applications.
//
// It leaves no long time in which clients are refused. The caller should end Run right after it.
func (p *Proxy) WindDown(ctx context.Context) error {
	var browsers sync.WaitGroup
	defer browsers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.Close()
	browsers.Go(func() { p.web.WindDown(ctx) })
	if err := p.live.waitEmpty(ctx); err != nil {
		defer p.cutAll()
		return fmt.Errorf("%d connections still open: %w", p.live.len(), err)
	}
	return nil
}

// cutAll closes all connections, and waits for their cancels. Each cancel through a connector uses up one of its
// connections, so the listeners stay open for connectors.
func (p *Proxy) cutAll() {
	p.cutting.Store(true)
	if len(p.routes.Load().forConnectors) == 0 {
		p.Close()
	}
	p.live.closeAll()
	ctx, cancel := context.WithTimeout(context.Background(), lastCancelsTime)
	defer cancel()
	_ = p.live.waitEmpty(ctx) // Run ends the rest
}

// closeAtStop tells the client that the proxy is shutting down, or else resets the connection. It doesn't block.
func (c *conn) closeAtStop() {
	c.mu.Lock()
	relayed := c.started != nil && c.cause == nil
	c.mu.Unlock()

	// A database has a message for this, and the Curfew client explains the TLS alert. Any other program would report
	// that alert as an expired certificate.
	understands := relayed && (c.handler != nil || c.tunnel)
	if !understands {
		c.abort(causeDrain)
		return
	}

	// After a kill, the kernel destroys the sockets of a goodbye that is stuck. At a stop, nothing else would.
	stuck := time.AfterFunc(2*goodbyeTimeout, func() { c.abort(causeDrain) })
	if !c.beginGoodbye(causeDrain, session.Refuse(session.ReasonDrain, nil), func(bool) { stuck.Stop() }) {
		stuck.Stop()
		c.abort(causeDrain)
		return
	}
	c.cancelAtStop()
}
